#!lua flags=allow-oom
-- Ends a group's hold and moves it to the head of the ring. A group that is blocked, for example by
-- its ceiling, goes there when it joins the ring again. To prevent starvation, the order stays as
-- it is once any group has waited longer than `starvation_limit_us`.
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
