-- Checks that scripts can read the IDs by which check-recovery.lua detects data loss.
-- KEYS:
-- ARGV:
-- Returns the run ID, or an empty string. A key may be passed to select the shard behind a proxy.
-- @include replication

local server = read_replication() and redis.pcall('INFO', 'server')
return type(server) == 'string' and string.match(server, 'run_id:(%x+)') or ''
