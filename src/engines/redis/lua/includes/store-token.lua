-- The check that makes a mutex's fencing tokens increase. The fast and general paths both use it.

-- TTL of the clock mark, and of a fence key that the mark does not cover: see clock-mark.lua.
local MARK_TTL = 86400000

-- Stores `value`, which starts with the text `token`, if that exceeds the token in the key. Returns
-- true, or false and the stored token, or nil and an error reply. On OOM, nothing changes.
local function store_token(key, token, value, ttl)
  -- Write first and undo if necessary, which saves a command. Redis 6.0 has no SET GET.
  local previous
  if redis.REDIS_VERSION_NUM then
    previous = redis.pcall('SET', key, value, 'PX', ttl, 'GET')
  else
    previous = redis.pcall('GET', key)
    local reply = type(previous) ~= 'table' and redis.pcall('SET', key, value, 'PX', ttl)
    if reply and reply.err then return nil, reply end
  end
  if not previous then return true end
  if previous.err then return nil, previous end
  -- No token has more than 16 digits, and comparing them as text saves parsing.
  if #token == 16 and previous < token then return true end
  local last = tonumber(string.match(previous, '^%d*')) or 0
  if last < tonumber(token) then return true end
  -- The clock went backwards or the token was raised. Keep it a day after the clock catches up.
  redis.pcall('SET', key, previous, 'PX', string.format('%.0f', MARK_TTL + (last - token) / 1000))
  return false, last
end
