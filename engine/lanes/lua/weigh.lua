#!lua flags=allow-oom
-- Sums the weights on the ring. A ring of over 100 groups is sampled to keep the cost constant.
--
-- Arguments: none
-- Reply:     { weight, wait_us }. The weight is 0 if a claim has nothing to do; see claim.lua for
--            wait_us
-- Writes:    state
local sample = call('LRANGE', base .. 'ring', 0, 99)
if #sample == 0 or call('HGET', base .. 'state', 'paused') then
  local wait_us = read_wait_us(advance_clock(0))
  -- Only a claim handles due jobs, expired holds and expired leases, so ask for one.
  if wait_us == 0 then return { 1, 0 } end
  return { 0, wait_us }
end
local weights = call('ZMSCORE', base .. 'gweight', unpack(sample))
local sum = 0
for _, weight in ipairs(weights) do
  sum = sum + (weight or 1)
end
local ring_length = call('LLEN', base .. 'ring')
return { sum * ring_length / #sample, 0 }
