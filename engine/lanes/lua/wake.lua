#!lua flags=allow-oom
-- Wakes the worker that has waited longest.
--
-- Arguments: none
-- Reply:     nil
-- Writes:    wake
wake_worker()
