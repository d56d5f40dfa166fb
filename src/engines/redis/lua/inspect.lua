-- Reads the state of a lock of any kind without changing it.
-- KEYS: lock, fence, queue, alive, entries, holders, leases
-- ARGV: max_waiters
-- Returns one of:
--   free
--   occupied, key type
--   taken, shape, waiter count, all holders, first waiters, now us
-- Holder: identity (empty in cooldown), ours, permits, ms left, fence, ms held, owner info.
-- Waiter: identity, permits, owner info, ticket, capacity.
-- @include mutex
-- @include permits

local keys, max_waiters = keys_at(1, 7), tonumber(ARGV[1])
local value = redis.pcall('GET', keys.lock)
if type(value) == 'table' then return { 'occupied', redis.call('TYPE', keys.lock).ok } end

local function mutex_holder()
  local grant = read_grant(keys.fence)
  local grantee = grant.fence > 0 and grant.identity
  local in_cooldown = grantee and value == '~' .. grantee
  local remaining = redis.call('PTTL', keys.lock)
  if value ~= grantee and not in_cooldown then return { value, 0, 1, remaining, 0, 0, '' } end
  if remaining == -1 then remaining = recover_ttl(keys, grant) end
  if remaining <= 0 then return nil end
  if value == grantee then
    local lease = lease_remaining(grant, remaining)
    in_cooldown, remaining = lease <= 0, lease > 0 and lease or remaining
  end
  return { in_cooldown and '' or value, 1, 1, remaining, grant.fence,
    now - grant.granted_at, grant.owner_info }
end

local function permit_holders()
  local holders, leases = {}, {}
  local identities = redis.call('ZRANGEBYSCORE', keys.holders, '(' .. now, '+inf')
  for i, identity in ipairs(identities) do
    local offset = (i - 1) % MAX_SWEEP
    if offset == 0 then
      local last = math.min(i + MAX_SWEEP - 1, #identities)
      leases = redis.call('HMGET', keys.leases, unpack(identities, i, last))
    end
    local lease = parse_lease(leases[offset + 1])
    local remaining = lease and lease.expires_at - now
    if lease and remaining <= 0 then
      identity, remaining = '', redis.call('ZSCORE', keys.holders, identity) - now
    end
    holders[#holders + 1] = lease and { identity, 1, lease.permits, remaining, lease.fence,
      now - lease.granted_at, lease.owner_info }
  end
  return holders
end

local shape, holders = string.match(value or '', '^#(%S+ %d+) %d+$'), {}
if shape then
  holders = permit_holders()
elseif value then
  holders = { mutex_holder() }
end

local waiting = redis.call('ZCOUNT', keys.alive, '(' .. now, '+inf')
if #holders == 0 and waiting == 0 then return { 'free' } end
local waiters = {}
local queue = redis.call('ZRANGE', keys.queue, 0, max_waiters - 1, 'WITHSCORES')
for i = 1, #queue, 2 do
  local identity, ticket = queue[i], queue[i + 1]
  local entry = parse_entry(redis.call('HGET', keys.entries, identity))
  if entry and tonumber(redis.call('ZSCORE', keys.alive, identity) or 0) > now then
    shape = shape or not value and entry.shape
    waiters[#waiters + 1] = { identity, entry.permits, entry.owner_info, ticket, entry.capacity }
  end
end
return { 'taken', shape or 'mutex 1', waiting, holders, waiters, now_us }
