#!lua flags=no-writes
-- Estimates the number of waiting jobs in a lane, for each of the given groups. Jobs in a lane have
-- consecutive turn numbers, so this counts the turns from the first waiting job in the group to the
-- last job in the lane. The estimate can be too high.
--
-- Arguments: lane, then groups
-- Reply:     a count per group
-- Writes:    nothing
local lane = ARGV[1]
local counts = {}
for i, group in ipairs({ unpack(ARGV, 2) }) do
  local first = call('ZRANGE', pending_key(group), 0, 0, 'WITHSCORES')[2]
  local last = call('HGET', turns_key(group), lane)
  counts[i] = first and last and math.max(last + 1 - first, 0) or 0
end
return counts
