-- Renews a batch of holders and waiters of permit-based locks, and returns their statuses.
-- KEYS: lock, fence, queue, alive, entries, holders, leases...
-- ARGV: fence_ttl_ms, channel, identity, ttl_ms, wait_ttl_ms, fence, shape...
-- `channel` replaces that of the waiters, unless it is empty.
-- An optional `recovery` argument comes last: see includes/recovery.lua.
-- Returns the replies of renew.lua.
-- @include permits

local fence_ttl = tonumber(ARGV[1])

local function renew_entry(lock, identity, ttl, wait_ttl, fence)
  local keys = lock.keys
  local lease = find_lease(lock, identity)
  if lease and lease.expires_at > now then
    local remaining = extend(lock, identity, lease, ttl, fence_ttl, fence)
    admit(lock, fence_ttl)
    return { 'held', lease.fence, remaining }
  end
  local is_queued = redis.call('ZSCORE', keys.queue, identity)
  if is_queued then
    keep_alive(keys, identity, wait_ttl)
    update_channel(keys, identity, ARGV[2])
    local granted = admit(lock, fence_ttl, identity, ttl)
    if granted then return { 'held', granted, ttl } end
  else
    -- The write fails on a replica, which must not report a lost lease from stale data.
    dequeue(keys, identity)
    admit(lock, fence_ttl)
  end
  local ahead, ticket = rank(keys, identity)
  if not ahead then return { 'absent' } end
  local entry = paused_until > 0 and parse_entry(redis.call('HGET', keys.entries, identity))
  local pause = pause_ms(entry and lock.taken + entry.permits <= entry.capacity)
  return { 'waiting', ahead, ahead == 0 and next_poll_ms(lock) or IDLE_POLL_MS, ticket, pause }
end

local function renew(base, keys)
  local identity, ttl, wait_ttl = ARGV[base], tonumber(ARGV[base + 1]), tonumber(ARGV[base + 2])
  local lock = load_lock(keys, ARGV[base + 4])
  if not lock then
    dequeue(keys, identity)
    return { 'absent' }
  end
  local status = renew_entry(lock, identity, ttl, wait_ttl, tonumber(ARGV[base + 3]))
  save_lock(lock)
  return status
end

-- @include renew-all
if replid_changed(ARGV[math.floor(#KEYS / 7) * 5 + 3]) then return { 'history' } end
return renew_all(7, 5, renew)
