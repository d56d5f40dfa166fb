-- Prefix for a user's script that fails it if the fencing token is stale.
-- KEYS: marker, others...
-- ARGV: fence, marker_ttl_ms, others...
-- @include check-fence
if later then
  return redis.error_reply('STALEFENCE ' .. ARGV[1] .. ' is older than ' .. later)
end
