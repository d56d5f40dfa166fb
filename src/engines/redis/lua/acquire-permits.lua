-- Acquires permits, or queues for them.
-- KEYS: lock, fence, queue, alive, entries, holders, leases, mark
-- ARGV: identity, ttl_ms, grant_ttl_ms, wait_ttl_ms, lock_delay_ms, min_hold_ms, fence_ttl_ms,
--   not_after_ms, wait, ticket, channel, owner_info, min_fence, shape, permits, recovery
-- `recovery` is optional: see includes/recovery.lua.
-- Returns the replies of acquire.lua, or:
--   again, now us    (more leases have expired than one call may remove)
-- @include reclaim-permits
mark_key = KEYS[8]

local identity, owner_info, shape = ARGV[1], ARGV[12], ARGV[14]
local ttl, fence_ttl, wait = tonumber(ARGV[2]), tonumber(ARGV[7]), ARGV[9] == '1'
local record = { shape, ARGV[15], ARGV[3], ARGV[5], ARGV[6], ARGV[11], owner_info }
local entry = parse_entry(table.concat(record, ' '))

if replid_changed(ARGV[16]) then return { 'history' } end

-- The caller has timed out and would never release this grant.
if now > tonumber(ARGV[8]) then return { 'late', now_us } end

local keys = keys_at(1, 7)
local lock, conflict = load_lock(keys, shape, true)
if not lock then return conflict end

-- Renames the record of this identity's previous lease, so that a new lease does not overwrite it.
local function move_cooldown_aside()
  local name = '~' .. identity
  while redis.call('HEXISTS', keys.leases, name) == 1 do name = '~' .. name end
  redis.call('HSET', keys.leases, name, redis.call('HGET', keys.leases, identity))
  redis.call('ZADD', keys.holders, redis.call('ZSCORE', keys.holders, identity), name)
  redis.call('HDEL', keys.leases, identity)
  redis.call('ZREM', keys.holders, identity)
end

-- Acquires if the permits are free and the queue is empty. Returns the fencing token or nil, and an
-- error reply on OOM.
local function try_acquire()
  if paused_until > 0 or lock.head then return nil end
  if lock.taken + entry.permits > entry.capacity then return nil end
  local key_ttl = lock_ttl(ttl, entry.delay, entry.min_hold)
  local fence, failure = issue_fences(lock, 1, key_ttl, fence_ttl, tonumber(ARGV[13]))
  if not fence then return nil, failure end
  add_holders(lock, { { identity = identity, entry = entry, fence = fence, ttl = ttl } })
  return fence
end

-- Returns the fencing token and the time left if granted, or nil and an error reply on failure.
local function acquire()
  local lease = find_lease(lock, identity)
  if lease and lease.expires_at > now then
    -- A retry after a lost reply.
    local remaining = extend(lock, identity, lease, ttl, fence_ttl, 0)
    admit(lock, fence_ttl)
    return lease.fence, remaining
  end
  if reclaim then return reclaim_permits(lock, identity, entry, ttl, fence_ttl), ttl end
  if lease then move_cooldown_aside() end
  -- An entry that has a ticket or is already queued may be ahead of other waiters.
  local has_position = ARGV[10] ~= '' or redis.call('ZSCORE', keys.queue, identity)
  if not has_position then
    admit(lock, fence_ttl)
    local fence, failure = try_acquire()
    if fence or failure then return fence, failure or ttl end
  end
  if wait or has_position then enqueue(keys, identity, ARGV[10], table.concat(record, ' ')) end
  if wait then keep_alive(keys, identity, ARGV[4]) end
  local fence = has_position and admit(lock, fence_ttl, identity, ttl)
  if not fence and not wait then
    -- A former waiter may have been blocking the queue. The write also fails on a replica, which
    -- must not report the lock as taken from stale data.
    dequeue(keys, identity)
    admit(lock, fence_ttl)
  end
  return fence, ttl
end

local fence, remaining = acquire()
if not fence and type(remaining) == 'table' then return remaining end
save_lock(lock)
if fence then return { 'held', fence, remaining, now_us } end
if lock.has_more_expired and not wait then return { 'again', now_us } end

local holder = redis.call('ZRANGE', keys.holders, 0, 0)[1] or ''
local holder_lease = holder ~= '' and find_lease(lock, holder)
-- The prefix ~ reports a cooldown.
if holder_lease and holder_lease.expires_at <= now then holder = '~' .. holder end
local holder_info = holder_lease and holder_lease.owner_info or ''
local pause = pause_ms(lock.taken + entry.permits <= entry.capacity)
if not wait then return { 'absent', now_us, holder, 1, holder_info, pause } end
local ahead, ticket = rank(keys, identity)
local poll_ms = (ahead or 0) == 0 and next_poll_ms(lock) or IDLE_POLL_MS
return { 'waiting', ahead or 0, poll_ms, now_us, ticket or '0', holder, 1, holder_info, pause }
