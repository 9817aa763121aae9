#!lua flags=allow-oom
-- Returns the sum of the weights on the ring, or 0 if a claim would have nothing to do.
-- The first 100 groups stand for the rest of a longer ring, so the cost doesn't grow with it.
local sample = call('LRANGE', base .. 'ring', 0, 99)
if #sample == 0 or call('HGET', base .. 'state', 'paused') then
  -- Ask for a claim if a delay, a hold or a lease is over: only a claim ends them.
  if read_wait_us() == 0 then return 1 end
  return 0
end
local weights = call('ZMSCORE', base .. 'gweight', unpack(sample))
local sum = 0
for _, weight in ipairs(weights) do
  sum = sum + (weight or 1)
end
local ring_length = call('LLEN', base .. 'ring')
return sum * ring_length / #sample
