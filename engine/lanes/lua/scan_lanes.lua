#!lua flags=no-writes
-- Scans one page of the queue's jobs, and returns only the jobs of the given lanes.
--
-- Arguments: cursor, page size, then lanes
-- Reply:     the next cursor (0 after the last page), then per job { ID, record }
local cursor = ARGV[1]
local page_size = ARGV[2]
local is_wanted = {}
for i = 3, #ARGV do is_wanted[ARGV[i]] = true end

local next_cursor, fields = unpack(call('HSCAN', base .. 'jobs', cursor, 'COUNT', page_size))
local reply = { next_cursor }
for i = 1, #fields, 2 do
  local id = fields[i]
  local record = fields[i + 1]
  if is_wanted[lane_of(record)] then reply[#reply + 1] = { id, record } end
end
return reply
