#!lua flags=allow-oom
-- Prevents jobs in a group from being claimed for `hold_us`. Replaces any existing hold.
--
-- Arguments: group, hold_us, is_backlog (1 if waiting jobs count as a backlog, otherwise 0)
-- Reply:     nil
-- Writes:    held, g:<group>:backlog, state, ring, served, wake
local group = ARGV[1]
local hold_us = tonumber(ARGV[2])
-- Skip the hold if a priority job arrived while the group was blocked, because the caller doesn't
-- know about that job yet.
if call('HEXISTS', turns_key(group), 'hurried') == 1 then return end
local now = advance_clock(0)
call('ZADD', base .. 'held', now + hold_us, group)
if ARGV[3] == '1' and call('EXISTS', pending_key(group)) == 1 then mark_backlog(group, now) end
leave_ring(group)
-- Idle workers only poll once per second, so wake one if the hold expires sooner than that.
if hold_us < 1000000 then wake_worker() end
