#!lua
-- Adds refused guesses to the sets of their players, unless a set is full. Idempotent.
--
-- Keys:       per guess, the sorted set of its player
-- Arguments:  max_guesses, ttl_s, round_id, and then per guess its time in ms and its emoji IDs
local max_guesses = tonumber(ARGV[1])
local ttl_s = ARGV[2]
local prefix = ARGV[3] .. ' '

for i, key in ipairs(KEYS) do
  local oldest = redis.call('ZRANGE', key, 0, 0)[1]
  if oldest and oldest:sub(1, #prefix) ~= prefix then -- it belongs to an earlier round
    redis.call('DEL', key)
  end
  if redis.call('ZCARD', key) < max_guesses then
    redis.call('ZADD', key, 'NX', ARGV[2 * i + 2], prefix .. ARGV[2 * i + 3])
  end
  redis.call('EXPIRE', key, ttl_s)
end
