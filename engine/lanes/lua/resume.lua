#!lua flags=allow-oom
-- Resumes a paused group. Any hold stays in effect. The time spent paused is excluded from the
-- throughput estimate. If the group has any waiting jobs, it is marked as backlogged for metrics.
--
-- Arguments: group
-- Reply:     nil
-- Writes:    paused, g:<group>:turns, g:<group>:backlog, state, ring, served, wake
local group = ARGV[1]
local key = turns_key(group)
local now = advance_clock(0)
if call('SREM', base .. 'paused', group) == 1 then
  local pace = call('HMGET', key, 'first', 'since', 'paused')
  local since = pace[2] or pace[1]
  if since then call('HSET', key, 'since', since + now - (pace[3] or since)) end
  call('HDEL', key, 'paused')
  if call('EXISTS', pending_key(group)) == 1 then mark_backlog(group, now) end
end
join_ring({ group }, now)
