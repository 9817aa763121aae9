#!lua flags=allow-oom
-- Deletes dead letters. Other jobs are ignored.
--
-- Arguments: job IDs
-- Reply:     the number of deleted jobs
-- Writes:    dead, jobs
local deleted = 0
for _, id in ipairs(ARGV) do
  local job = read_job(id)
  if job and call('ZREM', base .. 'dead', job.group .. id) == 1 then
    deleted = deleted + call('HDEL', base .. 'jobs', id)
  end
end
return deleted
