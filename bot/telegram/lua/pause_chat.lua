#!lua flags=allow-oom
-- Blocks API calls to a chat after an HTTP 429.
--
-- Reply: nil
local pause = KEYS[1]
local retry_after_ms = tonumber(ARGV[1])
pause_chat(pause, retry_after_ms)
