#!lua flags=no-writes
-- Counts the waiting jobs of one lane in several groups. A lane has one job a turn, so the count
-- is the number of turns from the group's first waiting job to the lane's last.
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
