#!lua flags=allow-oom
-- Blocks a group for a time. Replaces an earlier hold.
--
-- Arguments: group, hold_us
-- Reply:     nil
-- Writes:    held, state, ring, served, wake
local group = ARGV[1]
local hold_us = tonumber(ARGV[2])
-- A job was hurried while the group was blocked, so the caller has not seen it yet.
if call('HEXISTS', turns_key(group), 'hurried') == 1 then return end
call('ZADD', base .. 'held', advance_clock(0) + hold_us, group)
leave_ring(group)
-- Idle workers claim once a second, which is too late for a shorter hold.
if hold_us < 1000000 then wake_worker() end
