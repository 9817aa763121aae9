#!lua flags=allow-oom
-- Ends the lease on a failed job, and either schedules a retry or dead-letters the job.
--
-- Arguments: lease, error, delay_us (empty for exponential backoff), max_attempts (0 for no limit)
-- Reply:     0 stale lease, 1 retry scheduled, 2 dead letter
-- Writes:    jobs, active, gactive, schedule, gscheduled, dead, state, ring, served, wake
local lease = ARGV[1]
local error = ARGV[2]
local delay_us = tonumber(ARGV[3])
local max_attempts = tonumber(ARGV[4])
local leases, groups = end_leases({ lease })
if not leases[1] then return 0 end
local now = advance_clock(0)
local is_dead = record_failure(job_of(lease), error, delay_us, max_attempts, now)
join_ring(groups, now)
return is_dead and 2 or 1
