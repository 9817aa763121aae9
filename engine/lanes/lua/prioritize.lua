#!lua flags=allow-oom
-- Prioritizes a group by clearing its hold and moving it to the head of the ring. If the group is
-- blocked, for example by its ceiling, it is moved to the head when it next joins the ring. To
-- prevent starvation, it is not moved if any group has waited longer than `starvation_limit_us`.
--
-- Arguments: group, starvation_limit_us
-- Reply:     nil
-- Writes:    held, state, ring, served, wake, g:<group>:turns
local group = ARGV[1]
local starvation_limit_us = tonumber(ARGV[2])
local now = advance_clock(0)
call('ZREM', base .. 'held', group)
join_ring({ group }, now)
local first = call('ZRANGE', base .. 'served', 0, 0, 'WITHSCORES')[2]
if first and now - first > starvation_limit_us then return end
if call('LREM', base .. 'ring', -1, group) == 1 then
  call('LPUSH', base .. 'ring', group)
elseif call('EXISTS', pending_key(group)) == 1 then
  call('HSET', turns_key(group), 'hurried', 1)
end
