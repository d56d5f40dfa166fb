-- Reads a record and the server's time.
-- KEYS: lock, record
-- ARGV:
-- `lock` is unused, but makes a proxy route the script to the shard that the record was written on.
-- Returns now ms, followed by the value if there is one.
-- @include now

-- A replica may have a stale record. This write changes nothing, but fails there.
local probe = redis.pcall('HDEL', KEYS[2], '')
if type(probe) == 'table' and string.find(probe.err, 'READONLY', 1, true) then return probe end
return { now, redis.call('HGET', KEYS[2], 'value') or nil }
