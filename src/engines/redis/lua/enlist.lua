-- Registers a quorum's node list and returns the other lists in use, oldest first.
-- KEYS: lists, users
-- ARGV: list, user, node, ttl_ms, limit
-- Lists are scored by time of last use. The same set holds this node's name, with score +inf.
-- Returns the node's name, its age in ms, and for each other list: list, user, ms since last use.
-- @include now

local lists, users = KEYS[1], KEYS[2]
local list, ttl, limit = ARGV[1], tonumber(ARGV[4]), tonumber(ARGV[5])
local DAY = 86400000

local node = redis.call('ZRANGEBYSCORE', lists, '+inf', '+inf')[1]
if not node then
  node = ARGV[3] .. ' ' .. now
  redis.call('ZADD', lists, '+inf', node)
end

-- Remove expired lists, and future-dated ones left by a clock that went backwards.
for _, range in ipairs({ { '-inf', '(' .. now - ttl }, { '(' .. now, '(+inf' } }) do
  for _, stale in ipairs(redis.call('ZRANGEBYSCORE', lists, range[1], range[2])) do
    redis.call('ZREM', lists, stale)
    redis.call('HDEL', users, stale)
  end
end

local others = {}
local latest = redis.call('ZRANGE', lists, -2 - limit, -2, 'WITHSCORES')
for i = 1, #latest, 2 do
  local other = latest[i]
  if other ~= list then
    local user = redis.call('HGET', users, other) or ''
    others[#others + 1] = { other, user, now - tonumber(latest[i + 1]) }
  end
end

if list ~= '' then
  redis.call('ZADD', lists, now, list)
  redis.call('HSET', users, list, ARGV[2])
end
redis.call('PEXPIRE', lists, DAY)
redis.call('PEXPIRE', users, DAY)
local name, created_at = string.match(node, '^(%S+) (%d+)$')
return { name, math.max(0, now - tonumber(created_at)), others }
