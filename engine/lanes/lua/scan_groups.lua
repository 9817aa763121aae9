#!lua flags=no-writes
-- Scans one page of the keyspace for keys that belong to a group. This is a script so that it runs
-- on the cluster node of the queue.
--
-- Arguments: the cursor, which starts at 0
-- Reply:     the next cursor, or 0 after the last page; a list of keys
-- Writes:    nothing
return call('SCAN', ARGV[1], 'MATCH', base .. 'g:*', 'COUNT', 1000)
