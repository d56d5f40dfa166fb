-- Whether a fast path may grant: there is no minimum hold, and `recovery`, if it was sent, is this
-- primary's replication ID without a pause or a reclaim.
local function is_plain(min_hold, recovery)
  if min_hold and min_hold ~= '0' then return false end
  if not recovery or recovery == '0' then return true end
  local info = redis.pcall('INFO', 'replication')
  return type(info) == 'string' and string.find(info, 'master_replid:' .. recovery, 1, true) ~= nil
    and not string.find(info, 'role:slave', 1, true)
end
