#!lua flags=allow-oom
-- Deletes finished jobs and ends their leases. Stale leases are ignored.
--
-- Arguments: leases, as one JSON array to avoid the per-argument encoding overhead of redis-py
-- Reply:     nil
-- Writes:    jobs, active, gactive, state, ring, served, wake
local leases, groups = end_leases(cjson.decode(ARGV[1]))
if not leases[1] then return end
local ids = {}
for i = 1, #leases do ids[i] = job_of(leases[i]) end
call('HDEL', base .. 'jobs', unpack(ids))
join_ring(groups)
