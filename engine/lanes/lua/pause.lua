#!lua flags=allow-oom
-- Blocks a group until it is resumed.
--
-- Arguments: group
-- Reply:     nil
-- Writes:    paused, g:<group>:turns, state, ring, served
local group = ARGV[1]
if call('SADD', base .. 'paused', group) == 1 and call('EXISTS', turns_key(group)) == 1 then
  call('HSET', turns_key(group), 'paused', advance_clock(0))
end
leave_ring(group)
