-- Functions shared by the rate limiter scripts. This file is prepended to each of them. The keys
-- are documented in engine/redis_keys.py. Times are in milliseconds on the Redis server clock.
local call = redis.call
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

-- Each global rate limit window is a sorted set of calls, scored by expiry time. Telegram may
-- receive a call at any point before it responds, so entries expire one second after the response.
local COUNTS_AFTER_RESPONSE_MS = 1001 -- `now` is rounded down
local COUNTS_IN_FLIGHT_MS = 2000 -- capped, so that a hung call doesn't delay other chats

local function read_ms_left(key) return math.max(call('PTTL', key), 0) end

-- Blocks calls to a chat for `retry_after_ms`, unless it is already blocked for longer.
local function pause_chat(pause, retry_after_ms)
  call('SET', pause, '', 'PX', math.max(retry_after_ms, read_ms_left(pause)))
end

-- Returns the delay until a chat can make its next call, given a limit of `size` calls per
-- `window_ms`. `log` is the list of call timestamps, and the `pause` key exists after a 429. Bursts
-- are capped so that enough quota remains for one call every `gap_ms` until older calls expire.
local function read_chat_wait(log, pause, size, window_ms, gap_ms)
  local wait_ms = read_ms_left(pause)
  for used, called_at in ipairs(call('LRANGE', log, 0, size - 1)) do
    local age_ms = math.abs(now - called_at) -- the server's clock may have been set back
    local spare_calls = size - used
    wait_ms = math.max(wait_ms, window_ms - age_ms - spare_calls * gap_ms)
  end
  return wait_ms
end
