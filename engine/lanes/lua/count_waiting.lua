#!lua flags=no-writes
-- Returns how many jobs of each group in ARGV are waiting.
local counts = {}
for i, group in ipairs(ARGV) do counts[i] = call('ZCARD', pending_key(group)) end
return counts
