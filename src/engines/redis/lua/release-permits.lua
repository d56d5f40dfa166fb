-- Releases permits or leaves the queue, and grants to the next waiters.
-- KEYS: lock, fence, queue, alive, entries, holders, leases, mark
-- ARGV: identity, min_hold_ms, fence_ttl_ms, force, shape, fence, recovery, permits
-- With force, an empty identity ends cooldowns: all if `fence` is 0, or else the one with that
-- token.
-- `recovery` and `permits` are optional: see includes/recovery.lua.
-- Returns found (1 or 0) and now us, or `history` if the replication ID changed.
-- @include reclaim-permits
mark_key = KEYS[8]

if replid_changed(ARGV[7]) then return { 'history' } end

local identity, min_hold, fence_ttl = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3])
local force = ARGV[4] == '1'
local keys = keys_at(1, 7)

-- Covers renewals that the server has lost.
local REVOCATION_MARGIN_MS = 60000
-- 100 revocations. Every grant rewrites the list, so it must stay short.
local MAX_REVOKED_BYTES = 3100

-- Removes a holder or cooldown by force, so that it cannot be reclaimed as lost. Early 0.1.0
-- builds ignore the list, but notice the raised token.
local function revoke(lock, name)
  local last, revoked = read_fence(lock)
  local until_ms = (redis.call('ZSCORE', keys.holders, name) or now) + REVOCATION_MARGIN_MS
  local lease = find_lease(lock, name)
  remove_holders(lock, { name })
  if last == 0 or not lease then return end
  revoked = revoked .. string.format('!%.0f:%.0f', lease.fence, until_ms)
  revoked = string.match(string.sub(revoked, -MAX_REVOKED_BYTES), '!.*')
  redis.pcall('SET', keys.fence, string.format('%.0f', last + 1) .. revoked, 'KEEPTTL')
end

-- Returns whether there were any.
local function clear_own_cooldowns(lock)
  local name, cleared = find_lease(lock, identity) and identity or '~' .. identity, false
  while redis.call('HEXISTS', keys.leases, name) == 1 do
    revoke(lock, name)
    name, cleared = '~' .. name, true
  end
  return cleared
end

-- Scans all holders, which is acceptable for an administrative operation.
local function clear_all_cooldowns(lock, fence)
  local cleared = false
  for _, name in ipairs(redis.call('ZRANGE', keys.holders, 0, -1)) do
    local lease = find_lease(lock, name)
    local in_cooldown = lease.expires_at <= now or string.sub(name, 1, 1) == '~'
    if in_cooldown and (fence == 0 or fence == lease.fence) then
      revoke(lock, name)
      cleared = true
    end
  end
  return cleared
end

sweep(keys)
local head = redis.call('ZRANGE', keys.queue, 0, 0)[1]
-- Start with a write that needs no memory, which exempts the script from OOM errors. It also fails
-- on a replica, which must not report "not found" from stale data.
local found = dequeue(keys, identity)
local lock = load_lock(keys, ARGV[5])
if not lock then return { found and 1 or 0, now_us } end

local lease, in_cooldown = find_lease(lock, identity), false
if lease and lease.expires_at > now then
  found = true
  local cooldown_ms = force and 0 or lease.granted_at + min_hold - now
  in_cooldown = cooldown_ms > 0
  if in_cooldown then
    lease.expires_at = 0
    redis.call('ZADD', keys.holders, now + cooldown_ms, identity)
    redis.call('HSET', keys.leases, identity, format_lease(lease))
    lock.changed = true
  elseif force then
    revoke(lock, identity)
  else
    remove_holders(lock, { identity })
  end
end
if ARGV[7] and not lease then
  -- A lost lease was valid until now if it could be reclaimed.
  local permits, capacity = tonumber(ARGV[8]), tonumber(string.match(ARGV[5], '%d+$'))
  found = resolve_lost_lease(lock, identity, permits == capacity) or found
end
if force then
  local cleared = identity == '' and clear_all_cooldowns(lock, tonumber(ARGV[6]))
    or identity ~= '' and clear_own_cooldowns(lock)
  found = found or cleared
end
admit(lock, fence_ttl)
save_lock(lock)
-- A new first waiter has no poll scheduled, and an existing one scheduled it for a later expiry.
if lock.head and (head == identity or in_cooldown or paused_until > 0) then wake_head(keys) end
return { found and 1 or 0, now_us }
