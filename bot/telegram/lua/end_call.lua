#!lua flags=allow-oom
-- Records the end of a reserved call. It counts from now, because Telegram may have received it as
-- late as that. A 429 pauses its chat, and too many of them slow down all chats.
--
-- A 429 doesn't say which limit was reached. A group in slow mode causes at most one for each
-- message that it accepts, so only a global limit lets 429s outnumber the other responses for long.
--
-- Reply: { is_outage (0 or 1), the lowered rate (0 if unchanged) }
local log = KEYS[1]
local pause = KEYS[2]
local excess = KEYS[3]
local refused_calls = KEYS[4]
local slowdown = KEYS[5]
local recent_slowdown = KEYS[6]
local all_calls = KEYS[7]
local windows = { unpack(KEYS, 7) }
local chat = ARGV[1]
local window_ms = ARGV[2]
local retry_after_ms = tonumber(ARGV[3]) -- 0 unless the response is a 429
local max_rate = tonumber(ARGV[4]) or math.huge -- the operator's bound
local OUTAGE_EXCESS = 20 -- a few groups in slow mode can be most of a small bot's calls
local MAX_EXCESS = 200
local MIN_RATE = 28
local SAFE_SHARE = 0.9
local FIRST_SLOWDOWN_MS = 5000 -- it may be a hiccup
local SLOWDOWN_MS = 60000
local counts_until = now + COUNTS_AFTER_RESPONSE_MS

local function add_to_window(window)
  -- Add the microseconds to the name, so that the chat's next call doesn't overwrite this entry.
  call('ZADD', window, counts_until, chat .. ' ' .. time[1] .. '.' .. time[2])
  call('PEXPIRE', window, COUNTS_IN_FLIGHT_MS)
end

-- Returns how many calls Telegram has accepted in the last second.
local function count_accepted_calls()
  call('ZREMRANGEBYSCORE', refused_calls, '-inf', now)
  return call('ZCOUNT', all_calls, now + 1, counts_until) - call('ZCARD', refused_calls)
end

-- Returns the new rate, or 0 if the operator's bound is as low.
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
  call('ZREM', window, chat)
  add_to_window(window)
end
if retry_after_ms == 0 then
  if tonumber(call('GET', excess) or 0) > 0 then call('DECR', excess) end
  return { 0, 0 }
end

pause_chat(pause, retry_after_ms)
add_to_window(refused_calls)
local accepted_count = count_accepted_calls()
local is_mostly_refused = call('ZCARD', refused_calls) > accepted_count
-- Calls that were in flight when the slowdown began must not cause a second, longer one.
if call('EXISTS', slowdown) == 1 then return { is_mostly_refused and 1 or 0, 0 } end

local excess_count = call('INCR', excess)
call('PEXPIRE', excess, SLOWDOWN_MS)
local is_outage = is_mostly_refused and excess_count >= OUTAGE_EXCESS
local lowered_rate = 0
if excess_count >= MAX_EXCESS then
  call('DEL', excess)
  lowered_rate = slow_down(accepted_count)
end
return { is_outage and 1 or 0, lowered_rate }
