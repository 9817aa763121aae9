#!lua flags=no-writes
-- Counts waiting jobs.
--
-- Arguments: groups
-- Reply:     a count per group
-- Writes:    nothing
local counts = {}
for i, group in ipairs(ARGV) do counts[i] = call('ZCARD', pending_key(group)) end
return counts
