#!lua flags=allow-oom
-- Deletes the jobs in ARGV that are dead. Returns how many were dead.
local deleted = 0
for _, id in ipairs(ARGV) do
  local job = read_job(id)
  if job and call('ZREM', base .. 'dead', job.group .. id) == 1 then
    deleted = deleted + call('HDEL', base .. 'jobs', id)
  end
end
return deleted
