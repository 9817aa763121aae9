#!lua flags=no-writes
-- Reads one page of a key of any type, so that a large key doesn't block Redis.
--
-- Arguments: the cursor, which is 0 for the first page
-- Reply:     the next cursor or 0, the expiry as a Unix time in ms or a negative number,
--            the command that recreates the page, and its arguments after the key
local key = KEYS[1]
local kind = redis.call('TYPE', key).ok
local expires_ms = redis.call('PEXPIRETIME', key)

local function scan(command, verb)
  local page = redis.call(command, key, ARGV[1], 'COUNT', 500)
  return { page[1], expires_ms, verb, page[2] }
end

if kind == 'none' then return { 0, expires_ms, 'SET', {} } end
if kind == 'hash' then return scan('HSCAN', 'HSET') end
if kind == 'set' then return scan('SSCAN', 'SADD') end
if kind == 'list' then return { 0, expires_ms, 'RPUSH', redis.call('LRANGE', key, 0, -1) } end
if kind == 'zset' then
  local reply = scan('ZSCAN', 'ZADD')
  local pairs = reply[4]
  for i = 1, #pairs, 2 do -- ZADD takes the score first
    pairs[i], pairs[i + 1] = pairs[i + 1], pairs[i]
  end
  return reply
end
return { 0, expires_ms, 'SET', { redis.call('GET', key) } }
