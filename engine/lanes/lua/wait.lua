#!lua flags=allow-oom
-- Returns for how many microseconds a worker may wait if no job arrives.
return read_wait_us()
