#!lua flags=allow-oom
-- Ends a group's pause, but no hold. The time of the pause doesn't count for the group's pace.
local group = ARGV[1]
local key = turns_key(group)
local now = take_time(0)
if call('SREM', base .. 'paused', group) == 1 then
  local pace = call('HMGET', key, 'first', 'since', 'paused')
  local since = pace[2] or pace[1]
  if since then call('HSET', key, 'since', since + now - (pace[3] or since)) end
  call('HDEL', key, 'paused')
end
join_ring({ group }, now)
