-- Reclaims permits after data loss. The server may still list older holders whose release was lost,
-- and cannot tell them from live ones. If a reclaimed lease does not fit beside them, they are
-- suspended: their permits stay taken, like a cooldown, but each must reclaim its lease to keep it.
--
-- Example, with a capacity of 2: A (token 1) and B (2) hold permits. A releases, C (3) is granted,
-- and a failover loses both changes. When C reclaims, the server lists A and B, and suspends both.
-- B's next renewal reclaims its lease, which fits beside C. A never does, so its entry expires.
--
-- recovery.lua sets `reclaim` (the lease that the caller had) and `paused_until`.
-- @include permits

local SUSPENDED = '~suspended:'

-- Removes the identity's suspended lease, if any. Returns whether its lease was lost or suspended,
-- and not superseded since.
local function resolve_lost_lease(lock, identity, is_exclusive)
  if find_lease(lock, SUSPENDED .. identity) then
    remove_holders(lock, { SUSPENDED .. identity })
    return not is_exclusive
  end
  if not reclaim or not reclaim.may_be_lost then return false end
  -- If its cooldown still has the permits, a greater token may also have shared the lock.
  local cooldown = not is_exclusive and find_lease(lock, identity)
  if cooldown and cooldown.fence == reclaim.fence then return true end
  local last, revoked = read_fence(lock)
  if string.find(revoked, string.format('!%.0f:', reclaim.fence), 1, true) then return false end
  if last <= reclaim.fence then return true end
  -- A greater token exists. Nothing is granted during the pause, so that lease predates the data
  -- loss, and may have shared the lock with this one. After the pause, it may have replaced it.
  return paused_until > 0 and not is_exclusive
end

local function suspend(lock, identity, lease)
  local keys, name = lock.keys, SUSPENDED .. identity
  lease.expires_at = 0
  redis.call('HSET', keys.leases, name, format_lease(lease))
  redis.call('ZADD', keys.holders, redis.call('ZSCORE', keys.holders, identity), name)
  redis.call('HDEL', keys.leases, identity)
  redis.call('ZREM', keys.holders, identity)
end

-- Returns whether the entry fits beside all newer leases, and suspends older ones if necessary.
local function make_room(lock, entry)
  if lock.taken + entry.permits <= entry.capacity then return true end
  local older, older_permits, needed, capacity = {}, 0, entry.permits, entry.capacity
  for _, identity in ipairs(redis.call('ZRANGE', lock.keys.holders, 0, -1)) do
    local lease = string.sub(identity, 1, #SUSPENDED) ~= SUSPENDED and find_lease(lock, identity)
    if lease and lease.fence > reclaim.fence then
      needed = needed + lease.permits
      -- A newer lease was admitted by its own capacity.
      capacity = math.max(capacity, string.match(lease.owner_info, '^{"of":(%d+)') or 0)
    elseif lease and lease.expires_at > now then
      older[identity], older_permits = lease, older_permits + lease.permits
    end
  end
  if needed > capacity then return false end
  if needed + older_permits > capacity then
    for identity, lease in pairs(older) do suspend(lock, identity, lease) end
  end
  return true
end

-- Stores the lease again under its original fencing token. Returns the token, or nil if refused.
local function reclaim_permits(lock, identity, entry, ttl, fence_ttl)
  local keys = lock.keys
  -- Start with a write that needs no memory, which exempts the script from OOM errors.
  dequeue(keys, identity)
  local is_allowed = resolve_lost_lease(lock, identity, entry.permits == entry.capacity)
  if not is_allowed or not make_room(lock, entry) then return nil end
  -- The server may have this lease as expired, if only its renewals were lost.
  remove_holders(lock, { identity })
  local key_ttl = math.max(fence_ttl, lock_ttl(ttl, entry.delay, entry.min_hold))
  local last, revoked = read_fence(lock)
  last = string.format('%.0f', math.max(last, reclaim.fence)) .. revoked
  redis.call('SET', keys.fence, last, 'PX', math.max(key_ttl, redis.call('PTTL', keys.fence)))
  add_holders(lock, { { identity = identity, entry = entry, fence = reclaim.fence, ttl = ttl } },
    reclaim.granted_at)
  return reclaim.fence
end
