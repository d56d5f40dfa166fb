-- Releases a mutex or leaves its queue, and grants to the next waiter.
-- KEYS: lock, fence, queue, alive, entries, mark
-- ARGV: identity, fence_ttl_ms, force, min_hold_ms, lock_delay_ms, fence, recovery
-- With force, an empty identity ends a cooldown, if `fence` is 0 or matches its token.
-- `recovery` is optional: see includes/recovery.lua.
--
-- Without force, cooldown and recovery, only two arguments are sent. A process that has waiters of
-- its own sends its channel as the third, and then gets their grant in the reply.
--
-- Returns one of:
--   1                                (released, and the queue is empty)
--   found (1 or 0), now us, message  (message: only for a grant on the caller's channel)
--   history                          (the replication ID changed since the handshake)

local identity = ARGV[1]
local holder = redis.pcall('GET', KEYS[1])
-- Set if the fast path finds no subscriber, so that `advance` does not probe again.
local dead_channel
-- Neither force nor a cooldown.
local is_plain = not ARGV[4] or ARGV[3] ~= '1' and ARGV[4] == '0' and ARGV[5] == '0'

if holder == identity and is_plain then
  -- Fast path without waiters. It skips TIME, which would double its cost.
  if redis.call('EXISTS', KEYS[3]) == 0 then
    redis.call('DEL', KEYS[1])
    return 1
  end
  -- @include advance-mark
  -- Fast path for the common handoff: an inlined `advance`. Returns the time, and the message if it
  -- belongs in the reply. Returns nil to fall back, having at most used up a fencing token.
  -- test/engines/redis/handoff.test.ts and test/engines/model/redis.test.ts compare the two paths.
  local function fast_handoff()
    -- Matches only if `recovery` is this server's replication ID, without a pause.
    local info = ARGV[7] and redis.call('INFO', 'replication')
    if info and not string.find(info, 'master_replid:' .. ARGV[7], 1, true) then return nil end
    local head, second = unpack(redis.call('ZRANGE', KEYS[3], '0', '1'))
    -- Matches only waiters without a lock delay or minimum hold.
    local ttl, channel, owner_info = string.match(redis.call('HGET', KEYS[5], head) or '',
      '^mutex 1 1 (%d+) 0 0 (%S+) (.*)$')
    if not ttl then return nil end
    local time = redis.call('TIME')
    local now_us = time[1] * 1000000 + time[2]
    local fence = time[1] .. string.sub('00000' .. time[2], -6)
    local alive_until = redis.call('ZSCORE', KEYS[4], head) or '0'
    if alive_until * 1000 <= now_us then return nil end
    -- Mirrors `is_reachable` for a subscribed waiter.
    local command = string.find(channel, '{', 1, true) and 'SPUBLISH' or 'PUBLISH'
    if channel ~= ARGV[3] then
      local listeners = string.sub(channel, -1) ~= '?' and redis.pcall(command, channel, '')
      if listeners == 0 then dead_channel = channel end
      if dead_channel or type(listeners) ~= 'number' then return nil end
    end
    -- Mirrors `wake_head_if_late`. Waiters poll at least every 10/3 s, so 5-digit TTLs are safe.
    if second and #ttl < 5 then
      local until_ms = redis.call('ZSCORE', KEYS[4], second) or 0
      if tonumber(ttl) < (until_ms * 1000 - now_us) / 3000 then return nil end
    end
    local grant = ' ' .. head .. ' ' .. string.sub(fence, 1, -4) .. ' 0 0 ' .. owner_info
    -- Mirrors `issue_fence`.
    local fence_ttl = string.match(owner_info, '^{"ms":%[%d+,(%d+)') or ARGV[2]
    if tonumber(ttl) > tonumber(fence_ttl) then fence_ttl = ttl end
    if KEYS[6] and not advance_mark(KEYS[6], fence) then return nil end
    -- On OOM, this fails before the lock changes.
    local last
    if redis.REDIS_VERSION_NUM then
      last = redis.pcall('SET', KEYS[2], fence .. grant, 'PX', fence_ttl, 'GET')
    else
      last = redis.call('GET', KEYS[2])
      redis.call('SET', KEYS[2], fence .. grant, 'PX', fence_ttl)
    end
    if last and (last.err or (tonumber(string.match(last, '^%d+')) or 0) >= now_us) then
      -- The clock went backwards or the token was raised. Undo, and use the general path.
      if KEYS[6] then fence_ttl = math.max(tonumber(fence_ttl), MARK_TTL) end
      if not last.err then redis.call('SET', KEYS[2], last, 'PX', fence_ttl) end
      return nil
    end
    redis.call('SET', KEYS[1], head, 'PX', ttl)
    if second then
      redis.call('HDEL', KEYS[5], head)
      redis.call('ZREM', KEYS[4], head)
      redis.call('ZREM', KEYS[3], head)
    else
      redis.call('DEL', KEYS[3], KEYS[4], KEYS[5])
    end
    -- Publish only after the grant is stored.
    local message = head .. ' ' .. fence .. ' ' .. fence .. ' ' .. ttl .. ' ' .. alive_until
    if channel == ARGV[3] then return now_us, message end
    redis.pcall(command, channel, message)
    return now_us
  end

  -- The release must succeed even if a queue key was overwritten with another type.
  local ok, now_us, message = pcall(fast_handoff)
  if ok and now_us then return { 1, now_us, message } end
end

-- @include mutex
mark_key = KEYS[6]

if replid_changed(ARGV[7]) then return { 'history' } end

local keys, fence_ttl = keys_at(1, 5), tonumber(ARGV[2])
local force, min_hold = ARGV[3] == '1', tonumber(ARGV[4] or 0)
local no_cooldown = force or min_hold == 0 and (ARGV[5] or '0') == '0'

-- Keeps the lock taken, without a holder, for the remainder of the minimum hold.
local function start_cooldown(cooldown_ms)
  -- PEXPIRE needs no memory, so the TTL is shortened even if the SET fails with OOM.
  redis.call('PEXPIRE', keys.lock, cooldown_ms)
  redis.pcall('SET', keys.lock, '~' .. identity, 'PX', cooldown_ms)
  -- The first waiter scheduled its poll for the lease's expiry, which may be later.
  wake_head(keys)
  return { 1, now_us }
end

-- Raises the last fencing token, so that a lease removed by force cannot be reclaimed as lost.
local function revoke_fence()
  local fence, suffix = string.match(redis.call('GET', keys.fence) or '', '^(%d+)(.*)$')
  if not fence then return end
  redis.pcall('SET', keys.fence, string.format('%.0f', fence + 1) .. suffix, 'KEEPTTL')
end

local function release_and_advance()
  redis.call('DEL', keys.lock)
  if force then revoke_fence() end
  advance(keys, fence_ttl, nil, nil, dead_channel)
  return { 1, now_us }
end

if holder == identity then
  if no_cooldown then return release_and_advance() end
  local value, grant = read_lock(keys)
  -- The lease has expired, and its former holder may not end the cooldown.
  if value ~= identity then
    if not value then advance(keys, fence_ttl) end
    return { 0, now_us }
  end
  local cooldown_ms = grant and grant.granted_at + min_hold - now or 0
  if cooldown_ms > 0 then return start_cooldown(cooldown_ms) end
  return release_and_advance()
end

if force then
  local value, grant = read_lock(keys)
  local in_cooldown = grant and value == '~' .. grant.identity
  local fence = tonumber(ARGV[6] or 0)
  local matches_fence = in_cooldown and identity == '' and (fence == 0 or fence == grant.fence)
  if in_cooldown and (matches_fence or identity == grant.identity) then
    -- The identity may have queued again, and must not be granted the lock that it releases.
    dequeue(keys, identity)
    return release_and_advance()
  end
  holder = value
end

sweep(keys)
-- Dequeue even if there is no queue: the write fails on a replica, which must not report "not
-- found" from stale data.
local head = redis.call('ZRANGE', keys.queue, 0, 0)[1]
-- A lost lease was valid until now if nothing has been granted since.
local found = dequeue(keys, identity) or reclaim and is_latest_grant(keys, read_lock(keys))
if not holder then
  advance(keys, fence_ttl)
elseif head == identity then
  wake_head(keys)
end
return { found and 1 or 0, now_us }
