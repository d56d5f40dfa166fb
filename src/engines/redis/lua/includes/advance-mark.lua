-- The clock mark for fast paths: see clock-mark.lua.

-- Sets the mark to the current time, as text. Returns false, with the mark unchanged, if that time
-- is not a safe token.
local function advance_mark(key, time_text)
  local last
  if redis.REDIS_VERSION_NUM then
    last = redis.pcall('SET', key, time_text, 'PX', 'MARK_TTL', 'GET')
  else
    last = redis.pcall('GET', key)
    if redis.pcall('SET', key, time_text, 'PX', 'MARK_TTL').err then return false end
  end
  if not last then return true end
  if last.err then return false end
  if last < time_text then return true end
  -- The clock went backwards. Keep the mark until a day after the clock has caught up.
  local lead_ms = math.max(0, ((tonumber(last) or 0) - time_text) / 1000)
  redis.pcall('SET', key, last, 'PX', string.format('%.0f', MARK_TTL + lead_ms))
  return false
end
