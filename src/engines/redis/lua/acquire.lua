-- Acquires a mutex, or queues for it.
-- KEYS: lock, fence, queue, alive, entries, mark
-- ARGV: identity, not_after_ms, ttl_ms, key_ttl_ms, fence_ttl_ms, delay_and_owner, wait_options,
--   recovery, min_fence, min_hold_ms
--
--   key_ttl_ms       TTL of the lock key: the lease and its cooldown. At most fence_ttl_ms
--   delay_and_owner  "<lock delay> <owner info>"
--   wait_options     "<grant ttl> <wait ttl> <wait: 1 or 0> <ticket, or -> <channel>"
--   recovery         see includes/recovery.lua, or 0
--
-- Trailing zeros are omitted.
--
-- Returns one of:
--   fence                    (held for the full TTL; the token is also the time in us)
--   held, fence, ms left, now us
--   waiting, ahead, poll ms, now us, ticket, holder, ours, owner info, pause ms
--   absent, now us, holder, ours, owner info, pause ms    (not granted, and not queued)
--   late, now us             (the request arrived after not_after_ms)
--   shape, kind and capacity (the name is used by another kind of lock)
--   occupied, key type       (the lock key is not a string)
--   history                  (the replication ID changed since the recovery check)
-- `pause ms` is present only if a recovery pause prevents the grant.
-- @include fast-grant

-- The caller has timed out and would never release this grant.
if now > tonumber(ARGV.not_after_ms) then return { 'late', now_us } end

-- The fast paths precede the other includes, because every run pays for the functions it defines.
local existing = redis.call('EXISTS', KEYS.lock, KEYS.queue)
local is_free, is_fast = existing == 0, true
if ARGV.recovery then
  -- @include is-plain
  is_fast = is_plain(ARGV.min_hold_ms, ARGV.recovery)
end
if is_free and is_fast then
  local fence, failure = fast_grant(KEYS.lock, KEYS.fence, KEYS.mark, ARGV.identity,
    ARGV.key_ttl_ms, ARGV.fence_ttl_ms, ARGV.delay_and_owner, ARGV.min_fence)
  if fence == now_text then return now_us end
  if fence then return { 'held', tonumber(fence), tonumber(ARGV.ttl_ms), now_us } end
  if failure then return failure end
end

-- Fast path for a new waiter behind a lease without a cooldown: inlined `enqueue` and `keep_alive`.
local grant_ttl, wait_ttl, ticket, entry =
  string.match(ARGV.wait_options, '^(%d+) (%d+) 1 ([%d-]+) (%S+)$')
if grant_ttl and not is_free and is_fast then
  local has_ticket = ticket ~= '-'
  local holder, holder_info =
    string.match(redis.call('GET', KEYS.fence) or '', '^%d+ (%S+) %d+ 0 0 (.*)$')
  -- If only one key exists, it is the lock key, or the check of the holder fails below.
  local last = existing == 2 and redis.call('ZRANGE', KEYS.queue, '-1', '-1', 'WITHSCORES')[2]
  -- Check the earliest expiry. If there are waiters but no expiry, the key was evicted.
  local all_alive = not last
    or (redis.call('ZRANGE', KEYS.alive, '0', '0', 'WITHSCORES')[2] or 0) - now > 0
  if holder and holder ~= ARGV.identity and redis.pcall('GET', KEYS.lock) == holder
    and all_alive and (has_ticket or not last or tonumber(last) < now_us)
    and redis.call('ZADD', KEYS.queue, 'NX', has_ticket and ticket or now_text, ARGV.identity) == 1
  then
    local delay, owner_info = string.match(ARGV.delay_and_owner, '^(%d+)( .*)$')
    entry = 'mutex 1 1 ' .. grant_ttl .. ' ' .. delay .. ' 0 ' .. entry .. owner_info
    redis.call('HSET', KEYS.entries, ARGV.identity, entry)
    redis.call('ZADD', KEYS.alive, now + wait_ttl, ARGV.identity)
    -- Refresh the TTLs once per quarter of QUEUE_TTL. The last ticket is a time in us, so it shows
    -- whether another waiter has done so in this quarter.
    local quarter = QUEUE_TTL * 250
    if has_ticket or not last or math.floor(last / quarter) ~= math.floor(now_us / quarter) then
      for i = acquire.KEYS.queue, acquire.KEYS.entries do
        redis.call('PEXPIRE', KEYS[i], 'QUEUE_TTL')
      end
    end
    if not has_ticket then ticket = now_us end
    local ahead = last and redis.call('ZRANK', KEYS.queue, ARGV.identity) or 0
    if ahead > 0 then
      return { 'waiting', ahead, IDLE_POLL_MS, now_us, ticket, holder, 1, holder_info }
    end
    local remaining = redis.call('PTTL', KEYS.lock)
    -- A key without a TTL is polled like a foreign holder.
    return { 'waiting', 0, remaining < 0 and FOREIGN_POLL_MS or remaining + 1,
      now_us, ticket, holder, 1, holder_info }
  end
end

-- @include mutex
mark_key = KEYS.mark

if replid_changed(ARGV.recovery) then return { 'history' } end

local identity, ttl, fence_ttl = ARGV.identity, tonumber(ARGV.ttl_ms), tonumber(ARGV.fence_ttl_ms)
local min_fence, min_hold = tonumber(ARGV.min_fence or 0), tonumber(ARGV.min_hold_ms or 0)
local delay, owner_info = string.match(ARGV.delay_and_owner, '^(%d+) (.*)$')
delay = tonumber(delay)
local grant_ttl, wait_ttl, wait_flag, ticket, channel =
  string.match(ARGV.wait_options, '^(%d+) (%d+) (%d) (%S+) (%S+)$')
local wait = wait_flag == '1'
if ticket == '-' then ticket = '' end

local function grant_to_caller()
  local fence, key_ttl =
    issue_fence(KEYS.fence, identity, ttl, delay, min_hold, owner_info, fence_ttl, min_fence)
  if not fence then return key_ttl end
  redis.call('SET', KEYS.lock, identity, 'PX', key_ttl)
  return { 'held', fence, ttl, now_us }
end

if is_free and paused_until == 0 and not reclaim then return grant_to_caller() end

local keys = keys_at(1, 5)
local holder, grant = read_lock(keys)
if type(holder) == 'table' then return { 'occupied', redis.call('TYPE', keys.lock).ok } end

if holder == identity then
  -- A retry after a lost reply. If the grant record was evicted or deleted, issue a new, greater
  -- fencing token.
  if not grant then
    local fence, failure =
      issue_fence(keys.fence, identity, ttl, delay, min_hold, owner_info, fence_ttl)
    if not fence then return failure end
    grant = read_grant(keys.fence)
  end
  return { 'held', grant.fence, extend(keys, fence_ttl, grant, ttl, delay, min_hold), now_us }
end

if reclaim then
  dequeue(keys, identity)
  if not is_latest_grant(keys, holder, grant) then return { 'absent', now_us } end
  -- Keep the original token, so that a newer lease that was also lost can still replace this one.
  local record = string.format('%.0f %s %.0f %.0f ', reclaim.fence, identity, reclaim.granted_at,
    min_hold > 0 and now + ttl or 0)
  local key_ttl = lock_ttl(ttl, delay, reclaim.granted_at + min_hold - now)
  redis.call('SET', keys.fence, record .. ARGV.delay_and_owner, 'PX', fence_ttl)
  redis.call('SET', keys.lock, identity, 'PX', key_ttl)
  return { 'held', reclaim.fence, ttl, now_us }
end

local conflict = not grant and conflicting_shape(keys, holder)
if conflict then return { 'shape', conflict } end

-- An entry with a ticket may be ahead of other waiters.
if wait or ticket ~= '' then
  sweep(keys)
  local record = { SHAPE, 1, grant_ttl, delay, min_hold, channel, owner_info }
  enqueue(keys, identity, ticket, table.concat(record, ' '))
end
if wait then keep_alive(keys, identity, wait_ttl) end

if not holder then
  local fence = advance(keys, fence_ttl, identity, ttl)
  if fence then return { 'held', fence, ttl, now_us } end
  -- All waiters had expired or were unreachable.
  if paused_until == 0 and redis.call('EXISTS', keys.lock, keys.queue) == 0 then
    return grant_to_caller()
  end
  holder, grant = read_lock(keys)
end

-- Remove a former waiter. The write also fails on a replica, which must not report the lock as
-- taken from stale data.
if not wait then dequeue(keys, identity) end

local ours = grant and 1 or 0
local holder_info = grant and grant.owner_info or ''
local pause = pause_ms(not holder)
if not wait then return { 'absent', now_us, holder or '', ours, holder_info, pause } end
local ahead, own_ticket = rank(keys, identity)
local poll_ms = (ahead or 0) == 0 and next_poll_ms(keys, grant) or IDLE_POLL_MS
return { 'waiting', ahead or 0, poll_ms, now_us, own_ticket or '0',
  holder or '', ours, holder_info, pause }
