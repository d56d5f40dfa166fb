-- Issues the fencing token for a mutex grant.
-- @include clock-mark

-- The TTLs that each renewal gives the lock key and the fence key. Earlier versions omit them.
local function stored_ttls(owner_info)
  return string.match(owner_info, '^{"ms":%[(%d+),(%d+)%]')
end

-- Records a grant under the next fencing token, at least `min_fence`. Returns the token and the TTL
-- for the lock key, or nil and an error reply. As the first write of a grant, it fails on OOM
-- before anything changes.
local function issue_fence(key, identity, ttl, delay, min_hold, owner_info, fence_ttl, min_fence)
  local fence, expires_at, key_ttl = lowest_fence(), 0, ttl + delay
  if min_fence and min_fence > fence then fence = min_fence end
  if min_hold > 0 then
    expires_at = now + ttl
    if min_hold > key_ttl then key_ttl = min_hold end
  end
  -- Prefer the new holder's fenceTtlMs, which its renewals will use, to the caller's.
  local _, holder_fence_ttl = stored_ttls(owner_info)
  fence_ttl = tonumber(holder_fence_ttl or fence_ttl)
  if key_ttl > fence_ttl then fence_ttl = key_ttl end
  fence_ttl = retain_fence(fence, fence_ttl)
  local grant = string.format(' %s %.0f %.0f %.0f ', identity, now, expires_at, delay) .. owner_info
  local record, last = string.format('%.0f', fence) .. grant, nil
  -- Defined since Redis 7.0. Redis 6.0 has no SET GET.
  if redis.REDIS_VERSION_NUM then
    last = redis.pcall('SET', key, record, 'PX', fence_ttl, 'GET')
  else
    last = redis.pcall('GET', key)
    local reply = type(last) == 'table' and last or redis.pcall('SET', key, record, 'PX', fence_ttl)
    if reply.err then return nil, reply end
  end
  if not last then return fence, key_ttl end
  if last.err then return nil, last end
  last = tonumber(string.match(last, '^%d+')) or 0
  if last >= fence then
    -- The server's clock went backwards, or an earlier caller raised the token.
    fence = last + 1
    fence_ttl = retain_fence(fence, fence_ttl)
    redis.call('SET', key, string.format('%.0f', fence) .. grant, 'PX', fence_ttl)
  end
  return fence, key_ttl
end
