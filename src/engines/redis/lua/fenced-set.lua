-- Writes a value unless the fencing token is stale.
-- KEYS: marker, value
-- ARGV: fence, marker_ttl_ms, value, expire_ms
-- Returns 0 on success, or the greater token that was seen before.
-- @include check-fence

if later then
  return later
end
if ARGV[4] == '0' then
  redis.call('SET', KEYS[2], ARGV[3])
else
  redis.call('SET', KEYS[2], ARGV[3], 'PX', ARGV[4])
end
return '0'
