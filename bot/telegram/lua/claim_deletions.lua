#!lua flags=allow-oom
-- Returns the message deletions that are due, and reschedules them in case the caller fails.
local deletions_key = KEYS[1]
local now_ms = ARGV[1]
local retry_at_ms = ARGV[2]
local limit = ARGV[3]

local due = redis.call('ZRANGE', deletions_key, '-inf', now_ms, 'BYSCORE', 'LIMIT', 0, limit)
for _, deletion in ipairs(due) do redis.call('ZADD', deletions_key, retry_at_ms, deletion) end
return due
