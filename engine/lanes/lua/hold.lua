#!lua flags=allow-oom
-- Prevents jobs in a group from being claimed for `hold_us`. Replaces any existing hold.
--
-- Arguments: group, hold_us
-- Reply:     nil
-- Writes:    held, state, ring, served, wake
local group = ARGV[1]
local hold_us = tonumber(ARGV[2])
-- Skip the hold if a priority job arrived while the group was blocked, because the caller doesn't
-- know about that job yet.
if call('HEXISTS', turns_key(group), 'hurried') == 1 then return end
call('ZADD', base .. 'held', advance_clock(0) + hold_us, group)
leave_ring(group)
-- Idle workers only poll once per second, so wake one if the hold expires sooner than that.
if hold_us < 1000000 then wake_worker() end
