#!lua flags=allow-oom
-- Pauses a chat after a 429.
--
-- Reply: nil
local pause = KEYS[1]
local retry_after_ms = tonumber(ARGV[1])
pause_chat(pause, retry_after_ms)
