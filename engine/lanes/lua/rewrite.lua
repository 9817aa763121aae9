#!lua flags=allow-oom
-- Replaces the payloads of jobs in any state. A running handler keeps the old payload.
--
-- Arguments: pairs of job ID and payload
-- Reply:     nil
-- Writes:    jobs
for i = 1, #ARGV, 2 do
  local job = read_job(ARGV[i])
  if job then
    job.payload = ARGV[i + 1]
    write_job(job)
  end
end
