#!lua flags=allow-oom
-- Returns leased jobs to their original turns without counting a failure.
--
-- Arguments: leases; stale ones are ignored
-- Reply:     nil
-- Writes:    active, gactive, g:<group>:*, state, ring, served, wake
local leases, groups = end_leases(ARGV)
if not leases[1] then return end
local now = advance_clock(0)
for _, lease in ipairs(leases) do return_to_turn(lease, now) end
join_ring(groups, now)
