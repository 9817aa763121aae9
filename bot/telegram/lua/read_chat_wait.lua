#!lua flags=no-writes
-- Reply: the delay in milliseconds until the rate limit allows another call to this chat
local log = KEYS[1]
local pause = KEYS[2]
local size = tonumber(ARGV[1])
local window_ms = tonumber(ARGV[2])
local gap_ms = tonumber(ARGV[3])
return read_chat_wait(log, pause, size, window_ms, gap_ms)
