#!lua flags=allow-oom
-- Resumes a paused queue.
--
-- Arguments: none
-- Reply:     nil
-- Writes:    state, wake
call('HDEL', base .. 'state', 'paused')
wake_worker()
