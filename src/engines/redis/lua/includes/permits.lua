-- Who holds permits of a lock that several can hold, over four keys of its slot:
--   lock     string: "#<kind> <capacity> <permits taken>", which lives until the last of them is
--            free; without it nobody holds any. Each place is judged by the capacity it came with;
--            the smallest of them stands here, by which earlier versions judge everybody;
--   fence    string: the last fence;
--   holders  sorted set: identity by the time, in ms, from which its permits are free when it is
--            not heard of again;
--   leases   hash: identity -> "<permits> <fence> <granted at> <lease until> <lock delay>
--            <min hold> <about>". The text about a semaphore's place begins with {"of":<capacity>,
--            which earlier versions did not write. Once the lease is over it keeps its permits, as nobody's, for the
--            lock delay or the minimum hold; should its identity come back meanwhile, the old entry
--            gets ~ in front of its name.
-- @include queue

-- Most waiters granted by one call, and at one go: a script must end soon.
local MOST, BATCH = 200, 100

local function read_lease(text)
  local permits, fence, since, ends, delay, min_hold, about =
    string.match(text or '', '^(%d+) (%d+) (%d+) (%d+) (%d+) (%d+) (.*)$')
  if not permits then return nil end
  return {
    permits = tonumber(permits), fence = tonumber(fence), since = tonumber(since),
    ends = tonumber(ends), delay = tonumber(delay), min_hold = tonumber(min_hold), about = about,
  }
end

local function lease_text(lease)
  return string.format('%.0f %.0f %.0f %.0f %.0f %.0f ', lease.permits, lease.fence, lease.since,
    lease.ends, lease.delay, lease.min_hold) .. lease.about
end

local function find(lock, identity)
  return read_lease(redis.call('HGET', lock.keys.leases, identity))
end

-- Gives back the permits of these holders.
local function free(lock, identities)
  for _, text in ipairs(redis.call('HMGET', lock.keys.leases, unpack(identities))) do
    local lease = read_lease(text)
    lock.taken = lock.taken - (lease and lease.permits or 0)
  end
  redis.call('ZREM', lock.keys.holders, unpack(identities))
  redis.call('HDEL', lock.keys.leases, unpack(identities))
  lock.changed = true
end

-- Writes what has changed. Whatever the last holder leaves goes with it.
local function save(lock)
  if not lock.changed then return end
  local keys = lock.keys
  local last = redis.call('ZRANGE', keys.holders, -1, -1, 'WITHSCORES')[2]
  if not last then
    redis.call('DEL', keys.lock, keys.holders, keys.leases)
    return
  end
  local left = math.max(1, last - now)
  local value = string.format('#%s %.0f', lock.shape, lock.taken)
  redis.call('SET', keys.lock, value, 'PX', left)
  redis.call('PEXPIRE', keys.holders, left)
  redis.call('PEXPIRE', keys.leases, left)
end

-- Whether each of these identities says, in the hash, which capacity it came with.
local function all_tell(identities, hash)
  for first = 1, #identities, SWEEP do
    local last = math.min(first + SWEEP - 1, #identities)
    for _, text in ipairs(redis.call('HMGET', hash, unpack(identities, first, last))) do
      if text and not string.find(text, ' {"of":', 1, true) then return false end
    end
  end
  return true
end

-- The shape that the lock has once a place of another one is there; nil where they do not go
-- together. It has the smallest capacity: by a larger one an earlier version would let a waiter in
-- too soon. Places of an earlier version count for nothing once the shape is another, so while one
-- of them may be there the newcomer is refused, as by that version.
local function common_shape(keys, found, shape, joins)
  if found == shape then return found end
  local kind, capacity = string.match(found, '^(%S+) (%d+)$')
  local own_kind, own_capacity = string.match(shape, '^(%S+) (%d+)$')
  if kind ~= own_kind then return nil end
  if not joins or tonumber(capacity) < tonumber(own_capacity) then return found end
  local all_known = all_tell(redis.call('ZRANGE', keys.holders, 0, -1), keys.leases)
    and all_tell(redis.call('ZRANGE', keys.line, 0, -1), keys.places)
  return all_known and shape or nil
end

-- The lock as this shape, without those whose time is over; or nil, and a reply that says what the
-- name is instead. `joins` says that the place may be new.
local function open(keys, shape, joins)
  local value = redis.pcall('GET', keys.lock)
  if type(value) == 'table' then
    if not string.find(value.err, 'WRONGTYPE', 1, true) then redis.call('GET', keys.lock) end
    return nil, { 'occupied', redis.call('TYPE', keys.lock).ok }
  end
  local found, taken = string.match(value or '', '^#(%S+ %d+) (%d+)$')
  if value and not found then
    local identity = string.match(redis.call('GET', keys.fence) or '', '^%d+ (%S+) ')
    local ours = identity and (value == identity or value == '~' .. identity)
    return nil, ours and { 'shape', 'mutex 1' } or { 'occupied', 'string' }
  end
  if redis.call('EXISTS', keys.holders, keys.leases) ~= (found and 2 or 0) then
    -- A part was deleted or evicted. What is left does not say who holds: nobody does.
    redis.call('DEL', keys.lock, keys.holders, keys.leases)
    found, taken = nil, nil
  end
  if not found then
    local _, place = read_front(keys)
    found = place and place.shape
  end
  local common = common_shape(keys, found or shape, shape, joins)
  if not common then return nil, { 'shape', found } end
  local lock = {
    keys = keys, shape = common, taken = tonumber(taken) or 0, changed = taken and common ~= found,
  }
  local over = redis.call('ZRANGEBYSCORE', keys.holders, '-inf', now, 'LIMIT', 0, SWEEP)
  if #over > 0 then
    free(lock, over)
    save(lock)
  end
  lock.more = #over == SWEEP
  sweep(keys)
  return lock
end

-- Draws fences for so many leases, none smaller than `least`, and returns the first, or nil and an
-- error reply. This is the first write of every grant: where memory is full it fails before
-- anything has changed.
local function draw_first(lock, count, alive, keep, least)
  local last = string.match(redis.call('GET', lock.keys.fence) or '', '^%d+')
  local first = math.max((last or 0) + 1, now_us, least or 0)
  local record = string.format('%.0f', first + count - 1)
  local done = redis.pcall('SET', lock.keys.fence, record, 'PX', math.max(keep, alive))
  if done.err then return nil, done end
  return first
end

-- Puts places in as holders, each under its fence.
local function hold(lock, granted)
  local ends, texts = {}, {}
  for _, each in ipairs(granted) do
    local place = each.place
    ends[#ends + 1] = now + life(each.ttl, place.delay, place.min_hold)
    ends[#ends + 1] = each.identity
    texts[#texts + 1] = each.identity
    texts[#texts + 1] = lease_text({
      permits = place.permits, fence = each.fence, since = now, ends = now + each.ttl,
      delay = place.delay, min_hold = place.min_hold, about = place.about,
    })
    lock.taken = lock.taken + place.permits
  end
  if #granted == 0 then return end
  redis.call('ZADD', lock.keys.holders, unpack(ends))
  redis.call('HSET', lock.keys.leases, unpack(texts))
  lock.changed = true
end

-- The waiters from the front that fit together, and how long the longest of their leases lives.
-- `front` is the place of the first.
local function fitting(lock, front, most, caller, caller_ttl)
  local keys, taken = lock.keys, lock.taken
  -- At least one: where its record is gone, the front is taken out even while nothing is free.
  local room = front and front.capacity - taken or 1
  local last = math.max(1, math.min(most, BATCH, room)) - 1
  local identities = redis.call('ZRANGE', keys.line, 0, last)
  local records = redis.call('HMGET', keys.places, unpack(identities))
  local batch, alive = {}, 0
  for at, identity in ipairs(identities) do
    local place = read_place(records[at])
    if place and taken + place.permits > place.capacity then break end
    local ttl = identity == caller and caller_ttl or place and place.ttl
    batch[at] = { identity = identity, place = place, ttl = ttl }
    if place then
      taken = taken + place.permits
      alive = math.max(alive, life(ttl, place.delay, place.min_hold))
    end
  end
  return batch, alive
end

-- Those of the batch that can be told: the caller is told by reply. Of each process `channels` says
-- whether it listens, so that it is asked once; who does not is noted in `missed`.
local function reachable(batch, caller, channels, missed)
  local found = {}
  for _, each in ipairs(batch) do
    local channel = each.place and each.identity ~= caller and each.place.channel
    if channel and channels[channel] == nil then channels[channel] = hears(channel) end
    if channel and not channels[channel] then
      missed[channel] = missed[channel] or {}
      table.insert(missed[channel], each.identity)
    elseif each.place then
      found[#found + 1] = each
    end
  end
  return found
end

-- Tells each process of its grants, which hold by now, in one message. They still stand in the
-- line.
local function tell(lock, granted, caller)
  local messages = {}
  for _, each in ipairs(granted) do
    if each.identity ~= caller then
      local channel = each.place.channel
      local heard = redis.call('ZSCORE', lock.keys.alive, each.identity) or 0
      messages[channel] = messages[channel] or {}
      table.insert(messages[channel], grant_text(each.identity, each.fence, each.ttl, heard))
    end
  end
  for channel, texts in pairs(messages) do publish(channel, table.concat(texts, '\n')) end
end

-- Grants from the front while permits last, and returns the caller's fence when it was among them
-- (it gets caller_ttl). Waiters that cannot be reached leave the line; one that lives comes back
-- with its ticket. Who comes after the most that one call grants is asked to look for itself: its
-- look grants the next.
local function admit(lock, keep, caller, caller_ttl)
  local keys, channels, missed = lock.keys, {}, {}
  if paused_until > 0 then
    lock.front = read_front(keys)
    return nil
  end
  local mine, left, soonest = nil, MOST, math.huge
  local function grant_next()
    local front, place = read_front(keys)
    lock.front = front
    if not front or place and lock.taken + place.permits > place.capacity then return false end
    if left <= 0 then
      left = left - 1
      if tell_front(keys) or left <= -MOST then return false end
      leave(keys, front)
      return true
    end
    local batch, alive = fitting(lock, place, left, caller, caller_ttl)
    local first = draw_first(lock, #batch, alive, keep)
    if not first then return false end
    local names = {}
    for at, each in ipairs(batch) do
      each.fence = first + at - 1
      names[at] = each.identity
      if each.identity == caller then mine = each.fence end
    end
    local granted = reachable(batch, caller, channels, missed)
    hold(lock, granted)
    tell(lock, granted, caller)
    leave(keys, unpack(names))
    for _, each in ipairs(granted) do
      soonest = math.min(soonest, life(each.ttl, each.place.delay, each.place.min_hold))
    end
    left = left - #batch
    return true
  end
  while grant_next() do end
  call_back(missed)
  if soonest < math.huge then tell_sooner(keys, soonest, caller) end
  return mine
end

-- Lets a key live for no less than this. Returns whether it has no TTL (PERSIST, a copy without
-- TTLs).
local function outlive(key, ms)
  return redis.call('PEXPIRE', key, ms, 'GT') == 0 and redis.call('PTTL', key) == -1
end

-- Prolongs a lease, never shortens it, raises its fence, and returns how much of it is left.
local function prolong(lock, identity, lease, ttl, keep, fence)
  local keys = lock.keys
  if now + ttl <= lease.ends and fence <= lease.fence then return lease.ends - now end
  lease.ends = math.max(lease.ends, now + ttl)
  local until_ms = math.max(lease.ends + lease.delay, lease.since + lease.min_hold)
  local left = until_ms - now
  -- First commands that take no memory: a script that has written may go on when memory is full.
  for _, key in ipairs({ keys.lock, keys.holders, keys.leases }) do
    -- A key that lost its TTL gets none by GT: save sets the one that all holders need.
    if outlive(key, left) then lock.changed = true end
  end
  if outlive(keys.fence, math.max(keep, left)) then
    redis.call('PEXPIRE', keys.fence, math.max(keep, left))
  end
  if fence > lease.fence then
    lease.fence = fence
    local last = tonumber(string.match(redis.call('GET', keys.fence) or '0', '^%d+'))
    local record = string.format('%.0f', math.max(last, fence))
    redis.call('SET', keys.fence, record, 'PX', math.max(keep, left))
  end
  redis.call('ZADD', keys.holders, until_ms, identity)
  redis.call('HSET', keys.leases, identity, lease_text(lease))
  return lease.ends - now
end

-- After how many ms the front of the line should look again: when the first permits may be free.
local function look_ms(lock)
  local first = redis.call('ZRANGE', lock.keys.holders, 0, 0, 'WITHSCORES')[2]
  if not first and paused_until > 0 then return after_pause(0) end
  return after_pause(first and math.max(0, first - now) + 1 or FAR)
end
