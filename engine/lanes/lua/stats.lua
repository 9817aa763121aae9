#!lua flags=allow-oom
-- Reads the statistics of groups.
--
-- Arguments: groups
-- Reply:     the longest wait of a group on the ring in microseconds, then per group { waiting,
--            in_flight, ceiling, weight, oldest_us, is_paused, is_held }
-- Writes:    state
local now = advance_clock(0)
local first = call('ZRANGE', base .. 'served', 0, 0, 'WITHSCORES')[2]
local rows = { now - (first or now) }
local default_ceiling = call('HGET', base .. 'state', 'ceiling') or 0 -- 0: nothing was claimed yet
local function read_score(key, group, default)
  return tonumber(call('ZSCORE', base .. key, group) or default)
end

-- Each lane's oldest job is in the group's current turn or in the next, and a turn is sorted by age.
local function read_oldest_seq(group)
  local oldest = now
  local turn = read_turn(group) or 0
  for _, first_turn in ipairs({ 0, turn, turn + 1 }) do -- released jobs have earlier turns
    local from = string.format('%d', first_turn)
    local entry = call('ZRANGE', pending_key(group), from, '+inf', 'BYSCORE', 'LIMIT', 0, 1)[1]
    if entry then oldest = math.min(oldest, pending_seq_of(entry)) end
  end
  return oldest
end

for _, group in ipairs(ARGV) do
  rows[#rows + 1] = {
    call('ZCARD', pending_key(group)),
    read_score('gactive', group, 0),
    read_score('glimit', group, default_ceiling),
    read_score('gweight', group, 1),
    now - read_oldest_seq(group),
    call('SISMEMBER', base .. 'paused', group),
    read_score('held', group, 0) > now and 1 or 0,
  }
end
return rows
