#!lua
-- Adds refused guesses to the sets of their players, unless a set is full. Idempotent.
--
-- Keys:       per guess, the sorted set of its player
-- Arguments:  max_guesses, ttl_s, and then per guess its time in ms and its emoji IDs
local max_guesses = tonumber(ARGV[1])
local ttl_s = ARGV[2]

for i, key in ipairs(KEYS) do
  if redis.call('ZCARD', key) < max_guesses then
    redis.call('ZADD', key, 'NX', ARGV[2 * i + 1], ARGV[2 * i + 2])
  end
  redis.call('EXPIRE', key, ttl_s)
end
