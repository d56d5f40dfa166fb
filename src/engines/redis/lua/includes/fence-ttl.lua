-- The fence key's TTL for a new grant, which must outlast the lock key. The new holder's own
-- fenceTtlMs, which its renewals will use, takes precedence over the caller's.
local function grant_fence_ttl(owner_info, key_ttl, caller_fence_ttl)
  local ttl = string.match(owner_info, '^{"ms":%[%d+,(%d+)%]') or caller_fence_ttl
  return tonumber(key_ttl) > tonumber(ttl) and key_ttl or ttl
end
