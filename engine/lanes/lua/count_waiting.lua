#!lua flags=no-writes
-- Counts waiting jobs.
--
-- Arguments: groups
-- Reply:     a count per group
-- Writes:    nothing
local counts = {}
for i, group in ipairs(ARGV) do counts[i] = count_pending(group) end
return counts
