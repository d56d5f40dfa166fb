-- Sets several markers, or deletes one. See shard-probe.ts.
-- KEYS: markers...
-- ARGV: action
-- `action` is `set` or `delete`. Returns the number of markers affected.

if ARGV[1] == 'delete' then return redis.call('DEL', KEYS[1]) end
for _, key in ipairs(KEYS) do redis.call('SET', key, '', 'PX', 10000) end
return #KEYS
