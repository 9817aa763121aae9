#!lua flags=no-writes
-- Reads the queue totals atomically.
--
-- Reply:     { waiting, scheduled, in_flight, dead, is_paused, longest_wait_us, expirations,
--            failures }
-- Writes:    nothing
local now = read_clock()
local state = base .. 'state'
local scheduled = call('ZCARD', base .. 'schedule')
local in_flight = call('ZCARD', base .. 'active')
local dead = call('ZCARD', base .. 'dead')
local first_served = call('ZRANGE', base .. 'served', 0, 0, 'WITHSCORES')[2]
return {
  call('HLEN', base .. 'jobs') - scheduled - in_flight - dead,
  scheduled,
  in_flight,
  dead,
  call('HEXISTS', state, 'paused'),
  now - (first_served or now),
  tonumber(call('HGET', state, 'expirations') or 0),
  tonumber(call('HGET', state, 'failures') or 0),
}
