#!lua flags=allow-oom
-- Ends the pause of the whole queue.
--
-- Arguments: none
-- Reply:     nil
-- Writes:    state, wake
call('HDEL', base .. 'state', 'paused')
wake_worker()
