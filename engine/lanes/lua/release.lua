#!lua flags=allow-oom
-- Requeues leased jobs at their original positions without recording a failure.
--
-- Arguments: error (empty for none), then leases; stale ones are ignored
-- Reply:     nil
-- Writes:    jobs, active, gactive, g:<group>:*, state, ring, served, wake
local error = ARGV[1]

local function store_error(lease)
  local job = read_job(job_of(lease))
  if job and job.error ~= error then
    job.error = error
    write_job(job)
  end
end

local leases, groups = end_leases({ unpack(ARGV, 2) })
if not leases[1] then return end
local now = advance_clock(0)
for _, lease in ipairs(leases) do
  if error ~= '' then store_error(lease) end
  return_to_turn(lease, now)
end
join_ring(groups, now)
