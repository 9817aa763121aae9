#!lua flags=allow-oom
-- Reads the queue's clock.
--
-- Arguments: none
-- Reply:     microseconds since the Unix epoch
-- Writes:    state
return advance_clock(0)
