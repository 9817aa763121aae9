#!lua flags=allow-oom
-- Returns the sum of the weights on the ring, or 0 if a claim would have nothing to do.
-- The first 100 groups stand for the rest of a longer ring, so the cost doesn't grow with it.
local head = call('LRANGE', base .. 'ring', 0, 99)
if not head[1] or call('HGET', base .. 'state', 'paused') then
  -- Only a claim ends delays, holds and expired leases.
  return read_wait_us() == 0 and 1 or 0
end
local sum = 0
for _, weight in ipairs(call('ZMSCORE', base .. 'gweight', unpack(head))) do
  sum = sum + (weight or 1)
end
return sum * call('LLEN', base .. 'ring') / #head
