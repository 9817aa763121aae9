#!lua flags=allow-oom
-- Pauses a chat after a 429, and slows down all chats if Telegram refuses many of them.
--
-- A 429 doesn't say which limit was reached. We assume a global limit when Telegram refuses about a
-- tenth of the traffic: as many chats in ten seconds as it accepts calls in one second. Each chat
-- counts only once, so a few groups in slow mode can never cause a slowdown.
--
-- Reply: the new rate in calls a second, or nil if the rate was not lowered
local pause = KEYS[1]
local refused_chats = KEYS[2]
local slowdown = KEYS[3]
local all_calls = KEYS[4]
local chat = ARGV[1]
local retry_after_ms = tonumber(ARGV[2])
local max_rate = tonumber(ARGV[3]) or math.huge -- the operator's bound
local EVIDENCE_MS = 10000
local MIN_REFUSED_CHATS = 28
local MIN_RATE = 28
local SAFE_SHARE = 0.9
local FIRST_DELAY_MS = 30000
local MAX_DELAY_MS = 240000

local function count_refused_chats()
  call('ZADD', refused_chats, now, chat)
  call('ZREMRANGEBYSCORE', refused_chats, '-inf', now - EVIDENCE_MS)
  call('PEXPIRE', refused_chats, EVIDENCE_MS)
  return call('ZCARD', refused_chats)
end

-- Returns how many calls Telegram has accepted in the last second.
local function count_accepted_calls()
  local ended = call('ZCOUNT', all_calls, now, now + COUNTS_AFTER_RESPONSE_MS)
  local refused = call('ZCOUNT', refused_chats, now - 1000, '+inf')
  return ended - refused
end

-- Returns how long to wait before the next probe. Each failed probe doubles it.
local function choose_delay_ms()
  local delay_ms = tonumber(call('HGET', slowdown, 'delay_ms'))
  if not delay_ms then return FIRST_DELAY_MS end
  local is_probing = read_ms_left(slowdown) < PROBE_MS
  if is_probing then return math.min(2 * delay_ms, MAX_DELAY_MS) end
  return delay_ms
end

call('SET', pause, '', 'PX', math.max(retry_after_ms, read_ms_left(pause)))
local refused_count = count_refused_chats()
local accepted_count = count_accepted_calls()
if refused_count < math.max(accepted_count, MIN_REFUSED_CHATS) then return nil end

local old_rate = read_slowdown(slowdown) or math.huge
local safe_rate = math.max(math.floor(accepted_count * SAFE_SHARE), MIN_RATE)
local rate = math.min(safe_rate, old_rate)
if rate >= max_rate then return nil end

local delay_ms = choose_delay_ms()
call('HSET', slowdown, 'rate', rate, 'delay_ms', delay_ms)
call('PEXPIRE', slowdown, delay_ms + PROBE_MS)
call('DEL', refused_chats) -- these refusals say nothing about the new rate
if rate < old_rate then return rate end
