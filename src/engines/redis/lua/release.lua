-- Releases a mutex or leaves its queue, and grants to the next waiter.
-- KEYS: lock, fence, queue, alive, entries, mark
-- ARGV: identity, fence_ttl_ms, recovery, force_or_channel, min_hold_ms, lock_delay_ms, fence,
--   not_after_ms
-- With force, an empty identity ends a cooldown, if `fence` is 0 or matches its token.
-- For `recovery`, see includes/recovery.lua. It is 0 without protection.
--
-- Only the release of an owned lock has `not_after_ms`, its deadline. Without force and cooldown,
-- the three arguments before it and trailing zeros are omitted too. A process that has waiters of
-- its own sends its channel, and then gets their grant in the reply.
--
-- Returns one of:
--   1                                (released, and the queue is empty)
--   found (1 or 0), now us, message  (message: only for a grant on the caller's channel)
--   late, now us                     (the deadline has passed, and nothing was changed)
--   history                          (the replication ID changed since the recovery check)

local identity = ARGV.identity
local holder = redis.pcall('GET', KEYS.lock)
-- Neither force nor a cooldown.
local is_simple = holder == identity and not ARGV.min_hold_ms

-- Fast path without waiters. It precedes TIME, which would double its cost.
if is_simple and redis.call('EXISTS', KEYS.queue) == 0 then
  redis.call('DEL', KEYS.lock)
  return 1
end

-- @include now
-- @include store-token
-- @include fence-ttl
-- @include publish

-- Set if the fast path finds no subscriber, so that `advance` does not probe again.
local dead_channel

-- Fast path for the common handoff: an inlined `advance`. Returns the reply, or nil to fall back.
-- test/engines/redis/handoff.test.ts and test/engines/model/redis.test.ts compare the two paths.
local function fast_handoff()
  if ARGV.recovery then
    -- @include is-plain
    if not is_plain('0', ARGV.recovery) then return nil end
  end
  local head, second = unpack(redis.call('ZRANGE', KEYS.queue, '0', '1'))
  -- Matches only waiters without a lock delay or minimum hold.
  local ttl, channel, owner_info = string.match(redis.call('HGET', KEYS.entries, head) or '',
    '^mutex 1 1 (%d+) 0 0 (%S+) (.*)$')
  local alive_until = ttl and redis.call('ZSCORE', KEYS.alive, head)
  if not alive_until or tonumber(alive_until) <= now then return nil end
  if channel ~= ARGV.force_or_channel and not publish(channel, '') then
    dead_channel = channel
    return nil
  end
  -- Mirrors `wake_head_if_late`. Waiters poll at least every 10/3 s, so 5-digit TTLs are safe.
  if second and #ttl < 5 then
    local until_ms = redis.call('ZSCORE', KEYS.alive, second) or 0
    if tonumber(ttl) < (until_ms - now) / 3 then return nil end
  end
  -- @include fast-grant
  local fence_ttl = grant_fence_ttl(owner_info, ttl, ARGV.fence_ttl_ms)
  if not fast_grant(KEYS.lock, KEYS.fence, KEYS.mark, head, ttl, fence_ttl, '0 ' .. owner_info) then
    return nil
  end
  if second then
    redis.call('HDEL', KEYS.entries, head)
    redis.call('ZREM', KEYS.alive, head)
    redis.call('ZREM', KEYS.queue, head)
  else
    redis.call('DEL', KEYS.queue, KEYS.alive, KEYS.entries)
  end
  -- Publish only after the grant is stored.
  local message = head .. ' ' .. now_text .. ' ' .. now_text .. ' ' .. ttl .. ' ' .. alive_until
  if channel == ARGV.force_or_channel then return { 1, now_us, message } end
  publish(channel, message)
  return { 1, now_us }
end

if is_simple then
  -- The release must succeed even if a queue key was overwritten with another type.
  local ok, reply = pcall(fast_handoff)
  if ok and reply then return reply end
end

-- @include mutex
mark_key = KEYS.mark

if ARGV.not_after_ms and now > tonumber(ARGV.not_after_ms) then return { 'late', now_us } end
if replid_changed(ARGV.recovery) then return { 'history' } end

local keys, fence_ttl = keys_at(1, 5), tonumber(ARGV.fence_ttl_ms)
local force, min_hold = ARGV.force_or_channel == '1', tonumber(ARGV.min_hold_ms or 0)
local no_cooldown = force or min_hold == 0 and (ARGV.lock_delay_ms or '0') == '0'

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
  local fence = tonumber(ARGV.fence or 0)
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
