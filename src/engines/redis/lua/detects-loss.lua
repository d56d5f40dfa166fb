-- Checks that scripts can read the IDs by which handshake.lua detects data loss.
-- KEYS:
-- ARGV:
-- Returns 1 or 0.
-- @include replication

local server = read_replication() and redis.pcall('INFO', 'server')
return type(server) == 'string' and string.find(server, 'run_id:%x') and 1 or 0
