#!lua flags=allow-oom
-- Moves a reserved call to the time of its response. Telegram may have received it as late as that.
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
  -- Add the microseconds to the name, so that the chat's next call doesn't overwrite this entry.
  call('ZADD', window, now + COUNTS_AFTER_RESPONSE_MS, chat .. ' ' .. time[1] .. '.' .. time[2])
  call('PEXPIRE', window, COUNTS_IN_FLIGHT_MS)
end
