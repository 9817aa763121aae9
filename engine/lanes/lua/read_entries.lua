#!lua flags=no-writes
-- Reads the first entries that belong to a group from a queue-wide sorted set.
--
-- Arguments: the key without its prefix (active, schedule or dead), group, count
-- Reply:     up to `count` entries, ordered by score
-- Writes:    nothing
local key = base .. ARGV[1]
local group = ARGV[2]
local count = tonumber(ARGV[3])

if ARGV[1] == 'active' and not call('ZSCORE', base .. 'gactive', group) then return {} end

local PAGE_SIZE = 100
local found = {}
for first = 0, call('ZCARD', key) - 1, PAGE_SIZE do
  for _, entry in ipairs(call('ZRANGE', key, first, first + PAGE_SIZE - 1)) do
    if #found == count then return found end
    if group_of(entry) == group then found[#found + 1] = entry end
  end
end
return found
