-- Who holds a mutex, over two keys of its slot:
--   lock    string: the holder's identity (the plain recipe's key). Its TTL is the lease, and more
--           where a lock delay or a minimum hold keeps the lock; then, once the lease is over, the
--           value starts with ~ as soon as somebody notices. A value that starts with # is a lock
--           of another kind, see permits;
--   fence   string: "<last fence> <identity> <granted at> <lease until> <lock delay> <about>", in
--           ms; until is 0 where the lock's TTL tells it. `about` begins with
--           {"ms":[<lock's TTL>,<fence's TTL>] as they were set at each renewal; locks of earlier
--           versions do not say that.
-- @include queue

local SHAPE = 'mutex 1'
-- How soon to look again at a holder that does not tell when it leaves.
local FOREIGN_LOOK = 250
-- How long a lock lives that lost its TTL and every trace of it.
local UNTOLD_LIFE = 86400000

local function read_grant(key)
  local text = redis.call('GET', key) or ''
  local fence, identity, since, over, delay, about =
    string.match(text, '^(%d+) (%S+) (%d+) (%d+) (%d+) (.*)$')
  return {
    fence = tonumber(fence) or 0, identity = identity or '', since = tonumber(since) or 0,
    over = tonumber(over) or 0, delay = tonumber(delay) or 0, about = about or '',
  }
end

-- Milliseconds left of the lease itself, where the lock's key has so many.
local function lease_left(grant, left)
  return grant.over > 0 and grant.over - now or left - grant.delay
end

-- How long a lock whose key lost its TTL (PERSIST, a copy without TTLs) is still to live. The
-- fence's TTL was set together with it and says when that was; where it is lost too, the time
-- begins anew. A fence lives no shorter than its lease, which is all that locks of earlier versions
-- tell.
local function lost_life(keys, grant)
  local left = redis.call('PTTL', keys.fence)
  local life, fence_life = lives(grant.about)
  if not life then return left > 0 and left or UNTOLD_LIFE end
  return left > 0 and math.min(life, life - fence_life + left) or tonumber(life)
end

-- The lock's value, and its grant if Holdfast wrote it. The value of a lease that is over, but
-- whose lock is still kept, is marked on the way: that identity is no holder any more.
local function read_lock(keys)
  local value = redis.pcall('GET', keys.lock)
  if not value then return value, nil end
  if type(value) == 'table' then
    -- Any other failure says nothing about what the key holds, and is raised.
    if not string.find(value.err, 'WRONGTYPE', 1, true) then redis.call('GET', keys.lock) end
    return value, nil
  end
  local grant = read_grant(keys.fence)
  -- Without a record the value is foreign, an empty one too.
  if grant.fence == 0 then return value, nil end
  if value ~= grant.identity and value ~= '~' .. grant.identity then return value, nil end
  local left = redis.call('PTTL', keys.lock)
  if left == -1 then
    grant.guessed = true
    left = lost_life(keys, grant)
    -- A time that is not positive deletes the key.
    redis.call('PEXPIRE', keys.lock, left)
    if left <= 0 then return false, nil end
  end
  if value == grant.identity and lease_left(grant, left) <= 0 then
    value = '~' .. value
    -- The mark saves others the reckoning; where memory is full it has to wait.
    redis.pcall('SET', keys.lock, value, 'KEEPTTL')
  end
  return value, grant
end

-- Whether nobody was granted the lock since the lease that the server has lost: a holder that it
-- remembers had left before.
local function was_last(keys, holder, grant)
  return (grant or not holder) and read_grant(keys.fence).fence <= lost_fence
end

-- The other shape that the name has, if any: by its holders, or by its line while nobody holds it.
local function other_shape(keys, value)
  local shape = value and string.match(value, '^#(%S+ %d+) %d+$')
  if not shape then
    local _, place = read_front(keys)
    shape = place and place.shape
  end
  return shape ~= SHAPE and shape or nil
end

-- Never shortens what another setting of the same lease asked for, only what was guessed.
local function prolong(keys, keep, grant, ttl, delay, min_hold)
  local left = lease_left(grant, redis.call('PTTL', keys.lock))
  if left >= ttl and not grant.guessed then return left end
  local alive = math.max(ttl + delay, grant.since + min_hold - now)
  redis.call('PEXPIRE', keys.lock, alive)
  local kept = math.max(keep, alive)
  if grant.over > 0 then
    -- The lock's own TTL does not tell the end of this lease, so the record does.
    local text = redis.call('GET', keys.fence)
    local head, delay_about = string.match(text, '^(%d+ %S+ %d+ )%d+( .*)$')
    redis.call('SET', keys.fence, head .. string.format('%.0f', now + ttl) .. delay_about, 'PX', kept)
  else
    redis.call('PEXPIRE', keys.fence, kept)
  end
  return ttl
end

-- Grants the free lock to the first waiter that can be told, by reply when it is the caller (which
-- gets caller_ttl), else by push. Returns the fence when it was the caller. Waiters that cannot be
-- reached leave the line; one that lives comes back with its ticket. `unheard` is a channel that
-- was tried before.
local function advance(keys, keep, caller, caller_ttl, unheard)
  sweep(keys)
  if paused_until > 0 then
    -- The front planned its look by a holder that is gone.
    if not caller then tell_front(keys) end
    return nil
  end
  local missed = {}
  if unheard then missed[unheard] = {} end
  local function grant_next()
    while true do
      local front, place = read_front(keys)
      if not front or place and place.shape ~= SHAPE then return nil end
      local channel = place and front ~= caller and place.channel
      if channel and not missed[channel] and not hears(channel) then missed[channel] = {} end
      if channel and missed[channel] then
        table.insert(missed[channel], front)
      elseif place then
        local ttl = channel and place.ttl or caller_ttl
        local fence, alive =
          draw(keys.fence, front, ttl, place.delay, place.min_hold, place.about, keep)
        if not fence then return nil end
        redis.call('SET', keys.lock, front, 'PX', alive)
        local heard = redis.call('ZSCORE', keys.alive, front)
        leave(keys, front)
        if channel then publish(channel, grant_text(front, fence, ttl, heard or 0)) end
        tell_sooner(keys, alive, caller)
        return not channel and fence or nil
      end
      leave(keys, front)
    end
  end
  local fence = grant_next()
  call_back(missed)
  return fence
end

-- After how many ms the front of the line should look again at this holder.
local function look_ms(keys, ours)
  local left = redis.call('PTTL', keys.lock)
  if left == -2 and paused_until > 0 then return after_pause(0) end
  if left < 0 then return FOREIGN_LOOK end
  return after_pause(ours and left + 1 or math.min(left + 1, FOREIGN_LOOK))
end
