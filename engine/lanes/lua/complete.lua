#!lua flags=allow-oom
-- Deletes finished jobs and frees their slots. Stale leases are ignored.
--
-- Arguments: leases, as one JSON array, because redis-py encodes each argument in Python
-- Reply:     nil
-- Writes:    jobs, active, gactive, state, ring, served, wake
local leases, groups = end_leases(cjson.decode(ARGV[1]))
if not leases[1] then return end
local ids = {}
for i = 1, #leases do ids[i] = job_of(leases[i]) end
call('HDEL', base .. 'jobs', unpack(ids))
join_ring(groups)
