#!lua flags=allow-oom
-- Reserves an API call if the per-chat and global rate limits allow it.
--
-- Reply: { chat_wait_ms, global_wait_ms }, which are both 0 if the call is reserved
local log = KEYS[1]
local pause = KEYS[2]
local slowdown = KEYS[3]
local all_calls = KEYS[4]
local bulk_calls = KEYS[5] -- only for a bulk notification
local size = tonumber(ARGV[1])
local window_ms = tonumber(ARGV[2])
local gap_ms = tonumber(ARGV[3])
local tg_chat_id = ARGV[4]
local headroom = tonumber(ARGV[5]) -- global rate limit slots that this call must leave free
local max_rate = tonumber(ARGV[6]) or math.huge -- the configured global limit
local BULK_RATE = 20
local MAX_LOG_SIZE = 20

-- Returns the time until a global rate limit window holds fewer than `limit` calls.
local function read_window_wait(window, limit)
  call('ZREMRANGEBYSCORE', window, '-inf', now)
  call('ZREMRANGEBYSCORE', window, now + COUNTS_IN_FLIGHT_MS + 1, '+inf') -- the clock was set back
  local surplus = call('ZCARD', window) - limit
  if surplus < 0 then return 0 end
  local counts_until = call('ZRANGE', window, surplus, surplus, 'WITHSCORES')[2]
  return math.min(counts_until - now, 1000) -- a call in flight may get its response earlier
end

local function add_to_window(window)
  call('ZADD', window, now + COUNTS_IN_FLIGHT_MS, tg_chat_id)
  call('PEXPIRE', window, COUNTS_IN_FLIGHT_MS)
end

local chat_wait = read_chat_wait(log, pause, size, window_ms, gap_ms)
if chat_wait > 0 then return { chat_wait, 0 } end

local rate = math.min(tonumber(call('GET', slowdown)) or math.huge, max_rate)
local global_wait = read_window_wait(all_calls, math.max(rate - headroom, 1))
if bulk_calls then global_wait = math.max(global_wait, read_window_wait(bulk_calls, BULK_RATE)) end
if global_wait > 0 then return { 0, global_wait } end

call('LPUSH', log, now)
call('LTRIM', log, 0, MAX_LOG_SIZE - 1)
call('PEXPIRE', log, window_ms)
add_to_window(all_calls)
if bulk_calls then add_to_window(bulk_calls) end
return { 0, 0 }
