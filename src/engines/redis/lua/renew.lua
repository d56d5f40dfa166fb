-- Renews a batch of mutex holders and waiters, and returns their statuses.
-- KEYS: lock, fence, queue, alive, entries...
-- ARGV: fence_ttl_ms, channel, identity, ttl_ms, wait_ttl_ms, lock_delay_ms, min_hold_ms, fence,
--   only_reads...
-- `channel` replaces that of the waiters, unless it is empty.
-- If `only_reads` is 1, the entry is an owned lock, which is only read while its keys are intact.
-- An optional `recovery` argument comes last: see includes/recovery.lua.
-- Returns `history` if the replication ID changed. Otherwise returns now us, then for each entry:
--   held, fence, ms left
--   waiting, ahead, poll ms, ticket, pause ms (only if a recovery pause prevents the grant)
--   absent
--   unknown, error message
-- @include mutex

local fence_ttl = tonumber(ARGV[1])
local recovery_argument = ARGV[math.floor(#KEYS / 5) * 7 + 3]

-- Only the holder may raise the fencing token. Returns the resulting token.
local function raise_fence(keys, grant, fence)
  if fence <= grant.fence then return grant.fence end
  local suffix = string.match(redis.call('GET', keys.fence), '^%d+( .*)$')
  local ttl = retain_fence(fence, math.max(fence_ttl, redis.call('PTTL', keys.fence)))
  redis.call('SET', keys.fence, string.format('%.0f', fence) .. suffix, 'PX', ttl)
  return fence
end

-- Nothing renews an idle owned lock, so its fence key's TTL must count from the lock's expiry.
-- Otherwise the token could expire with the lock, and `recover_ttl` would end the lock early.
local function outlive_lock(keys, grant, remaining)
  local _, stored_ttl = stored_ttls(grant.owner_info)
  local ttl = remaining + math.max(fence_ttl, tonumber(stored_ttl or 0))
  -- The margin covers the time between two commands, which must not cause a write at each check.
  if redis.call('PTTL', keys.fence) < ttl - 500 then redis.call('PEXPIRE', keys.fence, ttl) end
end

-- Returns the status of an owned lock, or nil if either key does not name its holder.
local function check(keys, identity, ttl)
  if redis.pcall('GET', keys.lock) ~= identity then return nil end
  local grant, remaining = read_grant(keys.fence), redis.call('PTTL', keys.lock)
  if grant.identity ~= identity or remaining == 0 then return nil end
  if remaining == -1 or redis.call('PTTL', keys.fence) == -1 then
    -- A key has lost its TTL. Unlike `recover_ttl`, the caller knows the time left.
    grant.is_estimated = true
    remaining = extend(keys, fence_ttl, grant, math.max(ttl, remaining), 0, 0)
  end
  outlive_lock(keys, grant, remaining)
  return { 'held', grant.fence, remaining }
end

local function renew(base, keys)
  local identity, ttl, wait_ttl = ARGV[base], tonumber(ARGV[base + 1]), tonumber(ARGV[base + 2])
  local delay, min_hold = tonumber(ARGV[base + 3]), tonumber(ARGV[base + 4])
  local checked = ARGV[base + 6] == '1' and check(keys, identity, ttl)
  if checked then return checked end
  local holder, grant = read_lock(keys)
  -- The key was overwritten with another type, so the mutex has no holder.
  if type(holder) == 'table' then return { 'absent' } end
  if holder == identity then
    if not grant then
      -- The grant record was evicted or deleted. Issue a new, greater fencing token.
      local fence, failure = issue_fence(keys.fence, identity, ttl, delay, min_hold, '', fence_ttl)
      if not fence then return { 'unknown', failure.err } end
      grant = read_grant(keys.fence)
    end
    local remaining = extend(keys, fence_ttl, grant, ttl, delay, min_hold)
    -- This leaves the next check nothing to write.
    if recovery_argument and string.find(grant.owner_info, '^{"ms":%b[],"owner":') then
      outlive_lock(keys, grant, remaining)
    end
    return { 'held', raise_fence(keys, grant, tonumber(ARGV[base + 5])), remaining }
  end
  sweep(keys)
  if not redis.call('ZSCORE', keys.alive, identity) then
    -- The write fails on a replica, which must not report a lost lease from stale data.
    dequeue(keys, identity)
    if not holder then advance(keys, fence_ttl) end
    return { 'absent' }
  end
  keep_alive(keys, identity, wait_ttl)
  update_channel(keys, identity, ARGV[2])
  if not holder then
    local fence = advance(keys, fence_ttl, identity, ttl)
    if fence then return { 'held', fence, ttl } end
  end
  local ahead, ticket = rank(keys, identity)
  if not ahead then return { 'absent' } end
  local poll_ms = IDLE_POLL_MS
  if ahead == 0 then
    local _, current_grant = read_lock(keys)
    poll_ms = next_poll_ms(keys, current_grant)
  end
  return { 'waiting', ahead, poll_ms, ticket, pause_ms(not holder) }
end

-- @include renew-all
if replid_changed(recovery_argument) then return { 'history' } end
return renew_all(5, 7, renew)
