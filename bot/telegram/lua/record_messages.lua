#!lua flags=allow-oom
-- Records message IDs. Uses allow-oom because it runs before every delivery, and deliveries must
-- continue while Redis is out of memory.
--
-- Reply: { the most recent message IDs, the ID of the last board that a long reply hid, or 0 }
local messages_key = KEYS[1]
local off_screen_key = KEYS[2]
local max_messages = tonumber(ARGV[1])
local ttl_s = ARGV[2]
local has_round = ARGV[3] == '1'
local message_ids = { unpack(ARGV, 4) }

if has_round then table.insert(message_ids, 0) end -- placeholder ID that creates the key
if has_round or redis.call('EXISTS', messages_key) == 1 then
  for _, id in ipairs(message_ids) do redis.call('ZADD', messages_key, id, id) end
  redis.call('ZREMRANGEBYRANK', messages_key, 0, -max_messages - 1)
  redis.call('EXPIRE', messages_key, ttl_s)
end
return { redis.call('ZRANGE', messages_key, 0, -1), tonumber(redis.call('GET', off_screen_key)) or 0 }
