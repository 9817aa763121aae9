-- Functions shared by the rate limiter's scripts. This file is prepended to each of them.
-- engine/redis_keys.py describes the keys. All times are in milliseconds, by the server's clock.
local call = redis.call
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

-- A global window is a sorted set of calls, scored by when they stop counting. A call may reach
-- Telegram at any time before its response, so it counts until a second after the response.
local COUNTS_AFTER_RESPONSE_MS = 1001 -- `now` is rounded down
local COUNTS_IN_FLIGHT_MS = 2000 -- at most, so that a call that hangs doesn't delay other chats

local function read_ms_left(key) return math.max(call('PTTL', key), 0) end

-- A shorter pause never replaces a longer one.
local function pause_chat(pause, retry_after_ms)
  call('SET', pause, '', 'PX', math.max(retry_after_ms, read_ms_left(pause)))
end

-- Returns how long a chat must wait for its next call, if it may get `size` calls in `window_ms`.
-- `log` lists the times of its calls, and `pause` exists after a 429. A burst is cut short, so that
-- the chat can still make a call every `gap_ms` until older calls leave the window.
local function read_chat_wait(log, pause, size, window_ms, gap_ms)
  local wait_ms = read_ms_left(pause)
  for used, called_at in ipairs(call('LRANGE', log, 0, size - 1)) do
    local age_ms = math.abs(now - called_at) -- the server's clock may have been set back
    local spare_calls = size - used
    wait_ms = math.max(wait_ms, window_ms - age_ms - spare_calls * gap_ms)
  end
  return wait_ms
end
