#!lua flags=allow-oom
-- Records that a reserved API call has finished. Its timestamp is updated to now, the latest time
-- at which Telegram could have received it. An HTTP 429 pauses the chat, and too many 429s trigger
-- a temporary global rate limit.
--
-- A 429 doesn't say which limit was hit. A group in slow mode causes at most one 429 per accepted
-- message, so if 429s keep outnumbering other responses, the cause must be a global limit.
--
-- Reply: { is_outage (0 or 1), the lowered rate (0 if unchanged) }
local log = KEYS[1]
local pause = KEYS[2]
local excess = KEYS[3]
local rejected_calls = KEYS[4]
local slowdown = KEYS[5]
local recent_slowdown = KEYS[6]
local all_calls = KEYS[7]
local windows = { unpack(KEYS, 7) }
local tg_chat_id = ARGV[1]
local window_ms = ARGV[2]
local retry_after_ms = tonumber(ARGV[3]) -- 0 unless the response is a 429
local max_rate = tonumber(ARGV[4]) or math.huge -- the configured global limit
local OUTAGE_EXCESS = 20 -- high enough that a few slow-mode groups don't look like an outage
local MAX_EXCESS = 200
local MIN_RATE = 28
local SAFE_SHARE = 0.9
local FIRST_SLOWDOWN_MS = 5000 -- short, in case the 429s were a brief spike
local SLOWDOWN_MS = 60000
local counts_until = now + COUNTS_AFTER_RESPONSE_MS

local function add_to_window(window)
  -- Include the time in the member name, so the next call to this chat doesn't overwrite it.
  call('ZADD', window, counts_until, tg_chat_id .. ' ' .. time[1] .. '.' .. time[2])
  call('PEXPIRE', window, COUNTS_IN_FLIGHT_MS)
end

-- Returns how many calls Telegram has accepted in the last second.
local function count_accepted_calls()
  call('ZREMRANGEBYSCORE', rejected_calls, '-inf', now)
  return call('ZCOUNT', all_calls, now + 1, counts_until) - call('ZCARD', rejected_calls)
end

-- Sets a temporary global rate limit and returns it. Returns 0 if the configured limit is already
-- at least as strict.
local function slow_down(accepted_count)
  local rate = math.max(math.floor(accepted_count * SAFE_SHARE), MIN_RATE)
  if rate >= max_rate then return 0 end
  local is_repeated = call('SET', recent_slowdown, '', 'PX', 2 * SLOWDOWN_MS, 'GET')
  call('SET', slowdown, rate, 'PX', is_repeated and SLOWDOWN_MS or FIRST_SLOWDOWN_MS)
  return rate
end

call('LPOP', log)
call('LPUSH', log, now)
call('PEXPIRE', log, window_ms)
for _, window in ipairs(windows) do
  call('ZREM', window, tg_chat_id)
  add_to_window(window)
end
if retry_after_ms == 0 then
  if tonumber(call('GET', excess) or 0) > 0 then call('DECR', excess) end
  return { 0, 0 }
end

pause_chat(pause, retry_after_ms)
add_to_window(rejected_calls)
local accepted_count = count_accepted_calls()
local is_mostly_rejected = call('ZCARD', rejected_calls) > accepted_count
-- Calls that were in flight when the slowdown began must not cause a second, longer one.
if call('EXISTS', slowdown) == 1 then return { is_mostly_rejected and 1 or 0, 0 } end

local excess_count = call('INCR', excess)
call('PEXPIRE', excess, SLOWDOWN_MS)
local is_outage = is_mostly_rejected and excess_count >= OUTAGE_EXCESS
local lowered_rate = 0
if excess_count >= MAX_EXCESS then
  call('DEL', excess)
  lowered_rate = slow_down(accepted_count)
end
return { is_outage and 1 or 0, lowered_rate }
