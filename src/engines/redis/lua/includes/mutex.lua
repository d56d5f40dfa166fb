-- The holder of a mutex. It is stored in two keys:
--   lock   string: the holder's identity, compatible with plain SET NX PX. The TTL covers the lease
--          and its cooldown (lock delay or minimum hold). The first script to see the cooldown
--          prefixes the value with ~. A leading # marks another kind: see permits.lua;
--   fence  string: "<last token> <identity> <granted at> <expires at> <lock delay> <owner info>",
--          in ms. The expiry is 0 if it follows from the lock key's TTL. Owner info starts with
--          {"ms":[<lock TTL>,<fence TTL>], the TTLs that each renewal sets, unless an early
--          0.1.0 build wrote it.
-- @include queue
-- @include store-token
-- @include fence-ttl

local SHAPE = 'mutex 1'
-- Poll interval behind a foreign holder, which releases without a notification.
local FOREIGN_POLL_MS = 250
-- For a lock key whose lost TTL cannot be reconstructed.
local FALLBACK_TTL = 86400000

local function read_grant(key)
  local text = redis.call('GET', key) or ''
  local fence, identity, granted_at, expires_at, delay, owner_info =
    string.match(text, '^(%d+) (%S+) (%d+) (%d+) (%d+) (.*)$')
  return {
    fence = tonumber(fence) or 0, identity = identity or '', granted_at = tonumber(granted_at) or 0,
    expires_at = tonumber(expires_at) or 0, delay = tonumber(delay) or 0,
    owner_info = owner_info or '',
  }
end

-- The TTLs that each renewal gives the lock key and the fence key. Early 0.1.0 builds omit them.
local function stored_ttls(owner_info)
  return string.match(owner_info, '^{"ms":%[(%d+),(%d+)%]')
end

-- Records a grant under the next fencing token, at least `min_fence`. Returns the token and the TTL
-- for the lock key, or nil and an error reply. As the first write of a grant, it fails on OOM
-- before anything changes.
local function issue_fence(key, identity, ttl, delay, min_hold, owner_info, fence_ttl, min_fence)
  local key_ttl, expires_at = lock_ttl(ttl, delay, min_hold), min_hold > 0 and now + ttl or 0
  fence_ttl = tonumber(grant_fence_ttl(owner_info, key_ttl, fence_ttl))
  local fence = math.max(lowest_fence(), min_fence or 0)
  local grant = string.format(' %s %.0f %.0f %.0f ', identity, now, expires_at, delay) .. owner_info
  -- The second attempt follows the stored token, if that was ahead.
  for _ = 1, 2 do
    local token = string.format('%.0f', fence)
    local is_stored, last = store_token(key, token, token .. grant, retain_fence(fence, fence_ttl))
    if is_stored then return fence, key_ttl end
    if is_stored == nil then return nil, last end
    fence = last + 1
  end
  return nil, redis.error_reply('ERR the fencing token in ' .. key .. ' cannot be increased')
end

-- Time left on the lease without its cooldown, given the lock key's PTTL.
local function lease_remaining(grant, remaining)
  return grant.expires_at > 0 and grant.expires_at - now or remaining - grant.delay
end

-- Reconstructs the TTL of a lock key that lost it (PERSIST, or a copy without TTLs). Both keys are
-- renewed together, so the fence key's TTL shows the time elapsed. If that is lost too, the full
-- TTL restarts. Early 0.1.0 builds store no TTLs; the fence key's TTL is then an upper bound.
local function recover_ttl(keys, grant)
  local remaining = redis.call('PTTL', keys.fence)
  local key_ttl, fence_ttl = stored_ttls(grant.owner_info)
  if not key_ttl then return remaining > 0 and remaining or FALLBACK_TTL end
  return remaining > 0 and math.min(key_ttl, key_ttl - fence_ttl + remaining) or tonumber(key_ttl)
end

-- Returns the lock key's value and, if Holdfast wrote it, the grant. Also restores a lost TTL, and
-- marks a lock in cooldown with ~ so that its identity no longer counts as the holder.
local function read_lock(keys)
  local value = redis.pcall('GET', keys.lock)
  if not value then return value, nil end
  if type(value) == 'table' then
    -- Only WRONGTYPE describes the key. Repeat the command to raise any other error.
    if not string.find(value.err, 'WRONGTYPE', 1, true) then redis.call('GET', keys.lock) end
    return value, nil
  end
  local grant = read_grant(keys.fence)
  -- Without a grant record, any value is foreign, even an empty string.
  if grant.fence == 0 then return value, nil end
  if value ~= grant.identity and value ~= '~' .. grant.identity then return value, nil end
  local remaining = redis.call('PTTL', keys.lock)
  if remaining == -1 then
    grant.is_estimated = true
    remaining = recover_ttl(keys, grant)
    -- A TTL of zero or less deletes the key.
    redis.call('PEXPIRE', keys.lock, remaining)
    if remaining <= 0 then return false, nil end
  end
  if value == grant.identity and lease_remaining(grant, remaining) <= 0 then
    value = '~' .. value
    -- The mark is only a cache, so an OOM error can be ignored.
    redis.pcall('SET', keys.lock, value, 'KEEPTTL')
  end
  return value, grant
end

-- Whether the server knows no grant newer than the lost lease. If so, any holder that it still has
-- on record is stale.
local function is_latest_grant(keys, holder, grant)
  local last = tonumber(string.match(redis.call('GET', keys.fence) or '', '^%d+')) or 0
  return reclaim.may_be_lost and (grant or not holder) and last <= reclaim.fence
end

-- The shape of the holders or of the first waiter, if it is not a mutex.
local function conflicting_shape(keys, value)
  local shape = value and string.match(value, '^#(%S+ %d+) %d+$')
  if not shape then
    local _, entry = read_head(keys)
    shape = entry and entry.shape
  end
  return shape ~= SHAPE and shape or nil
end

-- Extends a lease and returns the time left. Never shortens it, unless its TTL was estimated.
local function extend(keys, fence_ttl, grant, ttl, delay, min_hold)
  local remaining = lease_remaining(grant, redis.call('PTTL', keys.lock))
  if remaining >= ttl and not grant.is_estimated then
    touch(keys.lock)
    return remaining
  end
  local key_ttl = lock_ttl(ttl, delay, grant.granted_at + min_hold - now)
  redis.call('PEXPIRE', keys.lock, key_ttl)
  -- Another process may extend an owned lock, and `recover_ttl` relies on the stored TTL.
  local _, stored_ttl = stored_ttls(grant.owner_info)
  local record_ttl =
    retain_fence(grant.fence, math.max(fence_ttl, key_ttl, tonumber(stored_ttl or 0)))
  if grant.expires_at > 0 then
    -- With a minimum hold, the expiry does not follow from the key's TTL and is stored.
    local text = redis.call('GET', keys.fence)
    local prefix, suffix = string.match(text, '^(%d+ %S+ %d+ )%d+( .*)$')
    redis.call('SET', keys.fence, prefix .. string.format('%.0f', now + ttl) .. suffix,
      'PX', record_ttl)
  else
    redis.call('PEXPIRE', keys.fence, record_ttl)
  end
  return ttl
end

-- Grants the free lock to the first reachable waiter. If that is the caller, it gets `caller_ttl`
-- and the fencing token is returned; any other waiter is notified. Unreachable waiters are
-- dequeued, and rejoin with their ticket if still running. `dead_channel` is already known to have
-- no subscriber.
local function advance(keys, fence_ttl, caller, caller_ttl, dead_channel)
  sweep(keys)
  if paused_until > 0 then
    -- The first waiter scheduled its poll for the expiry of a holder that has now left.
    if not caller then wake_head(keys) end
    return nil
  end
  local skipped = {}
  if dead_channel then skipped[dead_channel] = {} end
  local function grant_next()
    while true do
      local head, entry = read_head(keys)
      if not head or entry and entry.shape ~= SHAPE then return nil end
      local channel = entry and head ~= caller and entry.channel
      if channel and not skipped[channel] and not publish(channel, '') then
        skipped[channel] = {}
      end
      if channel and skipped[channel] then
        table.insert(skipped[channel], head)
      elseif channel and no_handoffs then
        publish(channel, head)
        return nil
      elseif entry then
        local ttl = channel and entry.ttl or caller_ttl
        local fence, key_ttl = issue_fence(keys.fence, head, ttl, entry.delay, entry.min_hold,
          entry.owner_info, fence_ttl)
        if not fence then return nil end
        redis.call('SET', keys.lock, head, 'PX', key_ttl)
        local alive_until = redis.call('ZSCORE', keys.alive, head)
        dequeue(keys, head)
        if channel then publish(channel, format_grant(head, fence, ttl, alive_until or 0)) end
        wake_head_if_late(keys, key_ttl, caller)
        return not channel and fence or nil
      end
      dequeue(keys, head)
    end
  end
  local fence = grant_next()
  wake_skipped(skipped)
  return fence
end

-- Delay until the first waiter should poll again.
local function next_poll_ms(keys, ours)
  if paused_until > 0 then return PAUSE_POLL_MS end
  local remaining = redis.call('PTTL', keys.lock)
  if remaining < 0 then return FOREIGN_POLL_MS end
  return ours and remaining + 1 or math.min(remaining + 1, FOREIGN_POLL_MS)
end
