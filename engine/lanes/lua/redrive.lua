#!lua
-- Requeues dead-lettered jobs and resets their failure counts.
--
-- Arguments: job IDs
-- Reply:     the number of redriven jobs
-- Writes:    dead, jobs, g:<group>:*, state, ring, served, wake
local now = advance_clock(0)
local redriven = 0
for _, id in ipairs(ARGV) do
  local job = read_job(id)
  if job and call('ZREM', base .. 'dead', job.group .. id) == 1 then
    job.failures = 0
    job.error = ''
    write_job(job)
    append_to_lane(job, now)
    join_ring({ job.group }, now)
    redriven = redriven + 1
  end
end
return redriven
