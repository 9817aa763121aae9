#!lua flags=allow-oom
-- Sets the maximum number of in-flight jobs for a group.
--
-- Arguments: group, ceiling (empty for the queue's default)
-- Reply:     nil
-- Writes:    glimit, state, ring, served, wake
local group = ARGV[1]
local ceiling = tonumber(ARGV[2])
call('ZREM', base .. 'glimit', group)
if ceiling then call('ZADD', base .. 'glimit', ceiling, group) end
apply_ceiling(group)
