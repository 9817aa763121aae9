#!lua flags=allow-oom
-- Lets a reserved call count from its response, the latest time at which Telegram can have got it.
--
-- Reply: nil
local log = KEYS[1]
local windows = { unpack(KEYS, 2) }
local chat = ARGV[1]
local window_ms = ARGV[2]

call('LPOP', log)
call('LPUSH', log, now)
call('PEXPIRE', log, window_ms)
for _, window in ipairs(windows) do
  call('ZREM', window, chat)
  -- The chat's next call needs another name, and may end in the same millisecond.
  call('ZADD', window, now + COUNTS_AFTER_RESPONSE_MS, chat .. ' ' .. time[1] .. '.' .. time[2])
  call('PEXPIRE', window, COUNTS_IN_FLIGHT_MS)
end
