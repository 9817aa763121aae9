#!lua flags=no-writes
-- Reads per-group statistics.
--
-- Arguments: groups
-- Reply:     per group { waiting, in_flight, { ceiling, default_ceiling }, weight, oldest_us,
--            oldest_payload, lease_us, is_paused, is_failing }
local now = read_clock()
local default_ceiling = call('HGET', base .. 'state', 'ceiling') or 0 -- 0: nothing was claimed yet
local function read_score(key, group, default)
  return tonumber(call('ZSCORE', base .. key, group) or default)
end

-- Reading all leases is cheap, because their number is limited by worker concurrency.
local leases = {}
for _, group in ipairs(ARGV) do leases[group] = {} end
for _, lease in ipairs(call('ZRANGE', base .. 'active', 0, -1)) do
  local of_group = leases[group_of(lease)]
  if of_group then table.insert(of_group, lease) end
end

local function read_lease_us(group)
  local claimed = now
  for _, lease in ipairs(leases[group]) do claimed = math.min(claimed, claim_time_of(lease)) end
  return now - claimed
end

-- Returns the oldest job in a group, and whether any of the jobs examined has a recorded error. A
-- full scan isn't needed: the oldest job in each lane is in flight, released, or in the current or
-- next turn, and jobs with the same turn number are sorted by age.
local function read_head(group)
  local oldest = { seq = now, payload = '' }
  if is_damaged(pending_key(group), 'zset') or is_damaged(turns_key(group), 'hash') then
    return oldest, true
  end
  local ids = {}
  for i, lease in ipairs(leases[group]) do ids[i] = job_of(lease) end
  local turn = read_turn(group) or 0
  for _, first_turn in ipairs({ 0, turn, turn + 1 }) do -- released jobs have earlier turns
    local from = string.format('%d', first_turn)
    local entry = call('ZRANGE', pending_key(group), from, '+inf', 'BYSCORE', 'LIMIT', 0, 1)[1]
    if entry then table.insert(ids, pending_job_of(entry)) end
  end
  local is_failing = false
  for _, id in ipairs(ids) do
    local job = read_job(id)
    if job and tonumber(job.seq) < tonumber(oldest.seq) then oldest = job end
    if job and job.error ~= '' then is_failing = true end
  end
  return oldest, is_failing
end

local rows = {}
for _, group in ipairs(ARGV) do
  local oldest, is_failing = read_head(group)
  rows[#rows + 1] = {
    count_pending(group),
    read_score('gactive', group, 0),
    { read_score('glimit', group, default_ceiling), tonumber(default_ceiling) },
    read_score('gweight', group, 1),
    now - oldest.seq,
    oldest.payload,
    read_lease_us(group),
    call('SISMEMBER', base .. 'paused', group),
    is_failing and 1 or 0,
  }
end
return rows
