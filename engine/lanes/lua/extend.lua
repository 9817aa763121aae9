#!lua flags=allow-oom
-- Renews leases.
--
-- Arguments: lease_us, then leases
-- Reply:     the previous deadline of each lease, or nil for a stale lease
-- Writes:    active, state
local deadline = advance_clock(0) + ARGV[1]
local leases = { unpack(ARGV, 2) }
local deadlines = call('ZMSCORE', base .. 'active', unpack(leases))
for i, lease in ipairs(leases) do
  if deadlines[i] then call('ZADD', base .. 'active', deadline, lease) end
end
return deadlines
