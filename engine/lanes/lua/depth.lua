#!lua flags=no-writes
-- Counts the jobs in a group by state.
--
-- Arguments: group
-- Reply:     { waiting, scheduled, in_flight }
-- Writes:    nothing
local group = ARGV[1]
local waiting = count_pending(group)
local scheduled = tonumber(call('ZSCORE', base .. 'gscheduled', group) or 0)
local in_flight = tonumber(call('ZSCORE', base .. 'gactive', group) or 0)
return { waiting, scheduled, in_flight }
