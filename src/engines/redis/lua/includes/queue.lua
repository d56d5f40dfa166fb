-- The wait queue, shared by all lock kinds. It uses three keys:
--   queue    sorted set (~line): waiter identities, scored by ticket;
--   alive    sorted set (~alive): the same identities, scored by expiry time in ms;
--   entries  hash (~places): identity -> "<kind> <capacity> <permits> <grant ttl> <lock delay>
--            <min hold> <channel> <owner info>". The channel ends in ? while the waiter polls.
-- @include clock-mark
-- @include publish
-- @include recovery

-- The three keys expire this many ms after the last waiter joined or renewed.
local QUEUE_TTL = 60000
-- Poll delay for a waiter that needs no poll before its next renewal.
local IDLE_POLL_MS = 60000
-- Expired entries removed per call. Limited because a running script blocks the server.
local MAX_SWEEP = 1000

-- TTL of the lock key, which covers the lease and its cooldown.
local function lock_ttl(ttl, delay, min_hold)
  return math.max(ttl + delay, min_hold)
end

-- The keys of the lock at `index`, if KEYS holds `stride` keys per lock.
local function keys_at(index, stride)
  local first = stride * (index - 1) + 1
  return {
    lock = KEYS[first], fence = KEYS[first + 1], queue = KEYS[first + 2],
    alive = KEYS[first + 3], entries = KEYS[first + 4],
    holders = stride > 5 and KEYS[first + 5], leases = stride > 5 and KEYS[first + 6],
  }
end

local function parse_entry(text)
  local shape, permits, ttl, delay, min_hold, channel, owner_info =
    string.match(text or '', '^(%S+ %d+) (%d+) (%d+) (%d+) (%d+) (%S+) (.*)$')
  if not shape then return nil end
  return {
    shape = shape, capacity = tonumber(string.match(shape, '%d+$')), permits = tonumber(permits),
    ttl = tonumber(ttl), delay = tonumber(delay), min_hold = tonumber(min_hold),
    channel = channel, owner_info = owner_info,
  }
end

-- Returns the first waiter's identity and its entry, which is nil if the record is missing.
local function read_head(keys)
  local head = redis.call('ZRANGE', keys.queue, 0, 0)[1]
  return head, head and parse_entry(redis.call('HGET', keys.entries, head))
end

-- The notification for a grant. `alive_until` echoes the waiter's expiry time, which proves to the
-- waiter that the grant came after its latest request.
local function format_grant(identity, fence, ttl, alive_until)
  return string.format('%s %.0f %.0f %.0f %.0f', identity, fence, now_us, ttl, alive_until)
end

-- Makes the first waiter poll, because its scheduled poll time is out of date.
local function wake_head(keys)
  local head, entry = read_head(keys)
  return entry and publish(entry.channel, head)
end

local function dequeue(keys, ...)
  redis.call('HDEL', keys.entries, ...)
  redis.call('ZREM', keys.alive, ...)
  return redis.call('ZREM', keys.queue, ...) > 0
end

-- Wakes the first waiter if a new lease may expire before that waiter's next poll. Waiters poll at
-- least three times per TTL. The caller gets its poll time in the reply instead.
local function wake_head_if_late(keys, key_ttl, caller)
  local head = redis.call('ZRANGE', keys.queue, 0, 0)[1]
  if not head or head == caller then return end
  local alive_until = tonumber(redis.call('ZSCORE', keys.alive, head) or 0)
  if key_ttl < (alive_until - now) / 3 then wake_head(keys) end
end

-- Asks waiters that were dequeued for lack of a subscriber to rejoin. They may be subscribed on a
-- replica, for example after a switchover. `skipped` maps channels to identities.
local function wake_skipped(skipped)
  for channel, identities in pairs(skipped) do
    publish(channel, table.concat(identities, '\n'))
  end
end

-- Adds a waiter. An existing waiter keeps its position but gets the new record, because its channel
-- may have changed.
local function enqueue(keys, identity, ticket, record)
  if redis.call('ZSCORE', keys.queue, identity) then
    if redis.call('HGET', keys.entries, identity) ~= record then
      redis.call('HSET', keys.entries, identity, record)
    end
    return
  end
  if ticket == '' then
    local last = redis.call('ZRANGE', keys.queue, -1, -1, 'WITHSCORES')[2]
    ticket = string.format('%.0f', math.max((last or 0) + 1, now_us))
  end
  redis.call('ZADD', keys.queue, ticket, identity)
  redis.call('HSET', keys.entries, identity, record)
end

-- A waiter's channel changes when it starts or stops polling, and when a Cluster slot moves.
local function update_channel(keys, identity, channel)
  if channel == '' then return end
  local before, stored, after = string.match(redis.call('HGET', keys.entries, identity) or '',
    '^(%S+ %d+ %d+ %d+ %d+ %d+ )(%S+)( .*)$')
  if stored and stored ~= channel then
    redis.call('HSET', keys.entries, identity, before .. channel .. after)
  end
end

local function keep_alive(keys, identity, wait_ttl)
  -- Start with a write that needs no memory: after one write, a script is exempt from OOM errors.
  redis.call('PEXPIRE', keys.queue, QUEUE_TTL)
  if redis.REDIS_VERSION_NUM then
    redis.call('ZADD', keys.alive, 'GT', now + wait_ttl, identity)
  elseif now + wait_ttl > tonumber(redis.call('ZSCORE', keys.alive, identity) or 0) then
    -- Redis 6.0 has no ZADD GT.
    redis.call('ZADD', keys.alive, now + wait_ttl, identity)
  end
  redis.call('PEXPIRE', keys.alive, QUEUE_TTL)
  redis.call('PEXPIRE', keys.entries, QUEUE_TTL)
end

-- Removes expired waiters, once per queue and call: a renewal may cover many waiters of one queue.
local swept = {}
local function sweep(keys)
  if swept[keys.queue] then return end
  swept[keys.queue] = true
  local expired = redis.call('ZRANGEBYSCORE', keys.alive, '-inf', now, 'LIMIT', 0, MAX_SWEEP)
  if #expired == 0 then return end
  local head = redis.call('ZRANGE', keys.queue, 0, 0)[1]
  dequeue(keys, unpack(expired))
  if redis.call('ZRANGE', keys.queue, 0, 0)[1] ~= head then wake_head(keys) end
end

-- Returns the number of waiters ahead and the ticket, or false if the identity is not queued.
local function rank(keys, identity)
  local ahead = redis.call('ZRANK', keys.queue, identity)
  return ahead, ahead and string.format('%.0f', redis.call('ZSCORE', keys.queue, identity))
end

-- A write that changes nothing. WAIT covers a lease only after a write on its own connection, but
-- a handoff or an unconfirmed extension may have stored the lease through another.
local function touch(key)
  local ttl = redis.call('PTTL', key)
  if ttl > 0 then redis.call('PEXPIRE', key, ttl) end
end
