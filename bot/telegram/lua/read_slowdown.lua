#!lua flags=no-writes
-- Reply: the calls a second that the slowdown allows now, or nil at full speed
local slowdown = KEYS[1]
return read_slowdown(slowdown)
