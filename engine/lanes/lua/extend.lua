#!lua flags=allow-oom
-- Renews leases.
--
-- Arguments: lease_us, then leases
-- Reply:     per lease its previous deadline, or nil if it is stale
-- Writes:    active, state
local deadline = advance_clock(0) + ARGV[1]
local leases = { unpack(ARGV, 2) }
local deadlines = call('ZMSCORE', base .. 'active', unpack(leases))
for i, lease in ipairs(leases) do
  if deadlines[i] then call('ZADD', base .. 'active', deadline, lease) end
end
return deadlines
