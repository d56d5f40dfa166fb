// Written by scripts/embed-lua.mjs from lua/*.lua: edit those and run `npm run build`.
import type { Script } from './script.ts'

const nowLua = `local time = redis.call('TIME')
local now_us = time[1] * 1000000 + time[2]
local now = math.floor(now_us / 1000)
`

const issueFenceLua = `local function lives(about)
return string.match(about, '^{"ms":%[(%d+),(%d+)%]')
end
local function draw(key, identity, ttl, delay, min_hold, about, keep, least)
local fence, over, alive = now_us, 0, ttl + delay
if least and least > fence then fence = least end
if min_hold > 0 then
over = now + ttl
if min_hold > alive then alive = min_hold end
end
local _, fence_life = lives(about)
keep = tonumber(fence_life or keep)
if alive > keep then keep = alive end
local grant = string.format(' %s %.0f %.0f %.0f ', identity, now, over, delay) .. about
local last = redis.pcall('SET', key, string.format('%.0f', fence) .. grant, 'PX', keep, 'GET')
if not last then return fence, alive end
if last.err then return nil, last end
last = tonumber(string.match(last, '^%d+')) or 0
if last >= fence then
fence = last + 1
redis.call('SET', key, string.format('%.0f', fence) .. grant, 'PX', keep)
end
return fence, alive
end
`

const replicationLua = `local function read_history()
local info = redis.pcall('INFO', 'replication')
if type(info) ~= 'string' then return nil end
local before = string.match(info, 'master_replid2:(%x+)')
if before and not string.find(before, '[^0]') then before = nil end
return string.match(info, 'master_replid:(%x+)'), before,
tonumber(string.match(info, 'second_repl_offset:(%-?%d+)'))
end
`

const recoveryLua = `local paused_until = 0
local lost_fence = 0
local function is_history_over(known)
if not known then return false end
local history, until_ms, fence = string.match(known, '^(%S+) (%d+) ?(%d*)$')
paused_until = tonumber(until_ms)
if now < paused_until then lost_fence = tonumber(fence) or 0 end
return history ~= read_history()
end
local function after_pause(ms)
return paused_until > 0 and math.max(ms, paused_until - now + 1) or ms
end
`

const queueLua = `local LINE_TTL = 60000
local FAR = 60000
local SWEEP = 1000
local function life(ttl, delay, min_hold)
return math.max(ttl + delay, min_hold)
end
local function keys_at(at, stride)
local first = stride * (at - 1) + 1
return {
lock = KEYS[first], fence = KEYS[first + 1], line = KEYS[first + 2],
alive = KEYS[first + 3], places = KEYS[first + 4],
holders = stride > 5 and KEYS[first + 5], leases = stride > 5 and KEYS[first + 6],
}
end
local function read_place(text)
local shape, permits, ttl, delay, min_hold, channel, about =
string.match(text or '', '^(%S+ %d+) (%d+) (%d+) (%d+) (%d+) (%S+) (.*)$')
if not shape then return nil end
return {
shape = shape, capacity = tonumber(string.match(shape, '%d+$')), permits = tonumber(permits),
ttl = tonumber(ttl), delay = tonumber(delay), min_hold = tonumber(min_hold),
channel = channel, about = about,
}
end
local function read_front(keys)
local front = redis.call('ZRANGE', keys.line, 0, 0)[1]
return front, front and read_place(redis.call('HGET', keys.places, front))
end
local function publish(channel, message)
local heard
if string.find(channel, '{', 1, true) then
heard = redis.pcall('SPUBLISH', channel, message)
else
heard = redis.pcall('PUBLISH', channel, message)
end
return type(heard) == 'number' and heard or 0
end
local function hears(channel)
return publish(channel, '') > 0
end
local function grant_text(identity, fence, ttl, heard)
return string.format('%s %.0f %.0f %.0f %.0f', identity, fence, now_us, ttl, heard)
end
local function tell_front(keys)
local front, place = read_front(keys)
return place and publish(place.channel, front) > 0
end
local function leave(keys, ...)
redis.call('HDEL', keys.places, ...)
redis.call('ZREM', keys.alive, ...)
return redis.call('ZREM', keys.line, ...) > 0
end
local function tell_sooner(keys, life, caller)
local front = redis.call('ZRANGE', keys.line, 0, 0)[1]
if not front or front == caller then return end
local heard = tonumber(redis.call('ZSCORE', keys.alive, front) or 0)
if life < (heard - now) / 3 then tell_front(keys) end
end
local function call_back(missed)
for channel, identities in pairs(missed) do
publish(channel, table.concat(identities, '\\n'))
end
end
local function join(keys, identity, ticket, record)
if redis.call('ZSCORE', keys.line, identity) then
if redis.call('HGET', keys.places, identity) ~= record then
redis.call('HSET', keys.places, identity, record)
end
return
end
if ticket == '' then
local last = redis.call('ZRANGE', keys.line, -1, -1, 'WITHSCORES')[2]
ticket = string.format('%.0f', math.max((last or 0) + 1, now_us))
end
redis.call('ZADD', keys.line, ticket, identity)
redis.call('HSET', keys.places, identity, record)
end
local function stay(keys, identity, wait_ttl)
redis.call('PEXPIRE', keys.line, LINE_TTL)
redis.call('ZADD', keys.alive, 'GT', now + wait_ttl, identity)
redis.call('PEXPIRE', keys.alive, LINE_TTL)
redis.call('PEXPIRE', keys.places, LINE_TTL)
end
local swept = {}
local function sweep(keys)
if swept[keys.line] then return end
swept[keys.line] = true
local silent = redis.call('ZRANGEBYSCORE', keys.alive, '-inf', now, 'LIMIT', 0, SWEEP)
if #silent == 0 then return end
local front = redis.call('ZRANGE', keys.line, 0, 0)[1]
leave(keys, unpack(silent))
if redis.call('ZRANGE', keys.line, 0, 0)[1] ~= front then tell_front(keys) end
end
local function rank(keys, identity)
local ahead = redis.call('ZRANK', keys.line, identity)
return ahead, ahead and string.format('%.0f', redis.call('ZSCORE', keys.line, identity))
end
`

const permitsLua = `local MOST, BATCH = 200, 100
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
local function free(lock, identities)
for _, text in ipairs(redis.call('HMGET', lock.keys.leases, unpack(identities))) do
local lease = read_lease(text)
lock.taken = lock.taken - (lease and lease.permits or 0)
end
redis.call('ZREM', lock.keys.holders, unpack(identities))
redis.call('HDEL', lock.keys.leases, unpack(identities))
lock.changed = true
end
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
local function all_tell(identities, hash)
for first = 1, #identities, SWEEP do
local last = math.min(first + SWEEP - 1, #identities)
for _, text in ipairs(redis.call('HMGET', hash, unpack(identities, first, last))) do
if text and not string.find(text, ' {"of":', 1, true) then return false end
end
end
return true
end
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
local function draw_first(lock, count, alive, keep, least)
local last = string.match(redis.call('GET', lock.keys.fence) or '', '^%d+')
local first = math.max((last or 0) + 1, now_us, least or 0)
local record = string.format('%.0f', first + count - 1)
local done = redis.pcall('SET', lock.keys.fence, record, 'PX', math.max(keep, alive))
if done.err then return nil, done end
return first
end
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
local function fitting(lock, front, most, caller, caller_ttl)
local keys, taken = lock.keys, lock.taken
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
for channel, texts in pairs(messages) do publish(channel, table.concat(texts, '\\n')) end
end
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
local function outlive(key, ms)
return redis.call('PEXPIRE', key, ms, 'GT') == 0 and redis.call('PTTL', key) == -1
end
local function prolong(lock, identity, lease, ttl, keep, fence)
local keys = lock.keys
if now + ttl <= lease.ends and fence <= lease.fence then return lease.ends - now end
lease.ends = math.max(lease.ends, now + ttl)
local until_ms = math.max(lease.ends + lease.delay, lease.since + lease.min_hold)
local left = until_ms - now
for _, key in ipairs({ keys.lock, keys.holders, keys.leases }) do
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
local function look_ms(lock)
local first = redis.call('ZRANGE', lock.keys.holders, 0, 0, 'WITHSCORES')[2]
if not first and paused_until > 0 then return after_pause(0) end
return after_pause(first and math.max(0, first - now) + 1 or FAR)
end
`

const mutexLua = `local SHAPE = 'mutex 1'
local FOREIGN_LOOK = 250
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
local function lease_left(grant, left)
return grant.over > 0 and grant.over - now or left - grant.delay
end
local function lost_life(keys, grant)
local left = redis.call('PTTL', keys.fence)
local life, fence_life = lives(grant.about)
if not life then return left > 0 and left or UNTOLD_LIFE end
return left > 0 and math.min(life, life - fence_life + left) or tonumber(life)
end
local function read_lock(keys)
local value = redis.pcall('GET', keys.lock)
if not value then return value, nil end
if type(value) == 'table' then
if not string.find(value.err, 'WRONGTYPE', 1, true) then redis.call('GET', keys.lock) end
return value, nil
end
local grant = read_grant(keys.fence)
if grant.fence == 0 then return value, nil end
if value ~= grant.identity and value ~= '~' .. grant.identity then return value, nil end
local left = redis.call('PTTL', keys.lock)
if left == -1 then
grant.guessed = true
left = lost_life(keys, grant)
redis.call('PEXPIRE', keys.lock, left)
if left <= 0 then return false, nil end
end
if value == grant.identity and lease_left(grant, left) <= 0 then
value = '~' .. value
redis.pcall('SET', keys.lock, value, 'KEEPTTL')
end
return value, grant
end
local function was_last(keys, holder, grant)
return (grant or not holder) and read_grant(keys.fence).fence <= lost_fence
end
local function other_shape(keys, value)
local shape = value and string.match(value, '^#(%S+ %d+) %d+$')
if not shape then
local _, place = read_front(keys)
shape = place and place.shape
end
return shape ~= SHAPE and shape or nil
end
local function prolong(keys, keep, grant, ttl, delay, min_hold)
local left = lease_left(grant, redis.call('PTTL', keys.lock))
if left >= ttl and not grant.guessed then return left end
local alive = math.max(ttl + delay, grant.since + min_hold - now)
redis.call('PEXPIRE', keys.lock, alive)
local kept = math.max(keep, alive)
if grant.over > 0 then
local text = redis.call('GET', keys.fence)
local head, delay_about = string.match(text, '^(%d+ %S+ %d+ )%d+( .*)$')
redis.call('SET', keys.fence, head .. string.format('%.0f', now + ttl) .. delay_about, 'PX', kept)
else
redis.call('PEXPIRE', keys.fence, kept)
end
return ttl
end
local function advance(keys, keep, caller, caller_ttl, unheard)
sweep(keys)
if paused_until > 0 then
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
local function look_ms(keys, ours)
local left = redis.call('PTTL', keys.lock)
if left == -2 and paused_until > 0 then return after_pause(0) end
if left < 0 then return FOREIGN_LOOK end
return after_pause(ours and left + 1 or math.min(left + 1, FOREIGN_LOOK))
end
`

const checkFenceLua = `local seen = redis.call('GET', KEYS[1])
local later = seen and tonumber(seen) > tonumber(ARGV[1]) and seen
if not later then
if ARGV[2] == '0' then
redis.call('SET', KEYS[1], ARGV[1])
else
redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
end
end
`

const renewAllLua = `local function each(stride, arguments, renew)
local answer = { now_us }
for i = 1, #KEYS / stride do
local at = arguments * (i - 1) + 2
local done, standing = pcall(renew, at, keys_at(i, stride))
if not done then
local why = type(standing) == 'table' and standing.err or tostring(standing)
for _, word in ipairs({ 'READONLY', 'MISCONF', 'NOREPLICAS', 'MASTERDOWN', 'NOPERM' }) do
if string.find(why, word, 1, true) then error(standing) end
end
standing = { 'unknown', why }
end
answer[i + 1] = standing
end
return answer
end
`

/** Takes permits that are free, or joins the line for them. */
export const acquirePermits: Script = {
  name: 'acquire-permits',
  sha1: '613ed2b10b2749f92570d58cd17e3185cd31bef3',
  keys: ['lock', 'fence', 'line', 'alive', 'places', 'holders', 'leases'],
  args: ['identity', 'ttl_ms', 'grant_ttl_ms', 'wait_ttl_ms', 'lock_delay_ms', 'min_hold_ms', 'keep_ms', 'not_after_ms', 'wait', 'ticket', 'channel', 'about', 'least_fence', 'shape', 'permits', 'known'],
  source: `${nowLua}${issueFenceLua}${replicationLua}${recoveryLua}${queueLua}${permitsLua}local identity, about, shape = ARGV[1], ARGV[12], ARGV[14]
local ttl, keep, wait = tonumber(ARGV[2]), tonumber(ARGV[7]), ARGV[9] == '1'
local record = { shape, ARGV[15], ARGV[3], ARGV[5], ARGV[6], ARGV[11], about }
if is_history_over(ARGV[16]) then return { 'history' } end
if now > tonumber(ARGV[8]) then return { 'late', now_us } end
local keys = keys_at(1, 7)
local lock, other = open(keys, shape, true)
if not lock then return other end
local function set_aside()
local name = '~' .. identity
while redis.call('HEXISTS', keys.leases, name) == 1 do name = '~' .. name end
redis.call('HSET', keys.leases, name, redis.call('HGET', keys.leases, identity))
redis.call('ZADD', keys.holders, redis.call('ZSCORE', keys.holders, identity), name)
redis.call('HDEL', keys.leases, identity)
redis.call('ZREM', keys.holders, identity)
end
local function take()
local place = read_place(table.concat(record, ' '))
if paused_until > 0 or lock.front then return nil end
if lock.taken + place.permits > place.capacity then return nil end
local alive = life(ttl, place.delay, place.min_hold)
local fence, failure = draw_first(lock, 1, alive, keep, tonumber(ARGV[13]))
if not fence then return nil, failure end
hold(lock, { { identity = identity, place = place, fence = fence, ttl = ttl } })
return fence
end
local function give_back()
local place = read_place(table.concat(record, ' '))
local alive = life(ttl, place.delay, place.min_hold)
local fence, failure = draw_first(lock, 1, alive, keep, lost_fence)
if not fence then return nil, failure end
leave(keys, identity)
hold(lock, { { identity = identity, place = place, fence = fence, ttl = ttl } })
return fence, ttl
end
local function enter()
local lease = find(lock, identity)
if lease and lease.ends > now then
local left = prolong(lock, identity, lease, ttl, keep, 0)
admit(lock, keep)
return lease.fence, left
end
if lease then set_aside() end
if lost_fence > 0 then return give_back() end
local known = ARGV[10] ~= '' or redis.call('ZSCORE', keys.line, identity)
if not known then
admit(lock, keep)
local fence, failure = take()
if fence or failure then return fence, failure or ttl end
end
if wait or known then join(keys, identity, ARGV[10], table.concat(record, ' ')) end
if wait then stay(keys, identity, ARGV[4]) end
local fence = known and admit(lock, keep, identity, ttl)
if not fence and not wait then
leave(keys, identity)
admit(lock, keep)
end
return fence, ttl
end
local fence, left = enter()
if not fence and type(left) == 'table' then return left end
save(lock)
if fence then return { 'held', fence, left, now_us } end
if lock.more and not wait then return { 'again', now_us } end
local holder = redis.call('ZRANGE', keys.holders, 0, 0)[1] or ''
local shown = holder ~= '' and find(lock, holder)
if shown and shown.ends <= now then holder = '~' .. holder end
local shown_about = shown and shown.about or ''
if not wait then return { 'absent', now_us, holder, 1, shown_about } end
local ahead, ticket = rank(keys, identity)
local look = (ahead or 0) == 0 and look_ms(lock) or FAR
return { 'waiting', ahead or 0, look, now_us, ticket or '0', holder, 1, shown_about }
`,
}

/** Takes a mutex that is free, or joins its line. */
export const acquire: Script = {
  name: 'acquire',
  sha1: '28ca069848b9448ca0dd0be42bead1701b7cae17',
  keys: ['lock', 'fence', 'line', 'alive', 'places'],
  args: ['identity', 'not_after_ms', 'ttl_ms', 'alive_ms', 'keep_ms', 'delay_about', 'terms', 'least_fence', 'min_hold_ms', 'known'],
  source: `${nowLua}if now > tonumber(ARGV[2]) then return { 'late', now_us } end
local now_text = time[1] .. string.sub('00000' .. time[2], -6)
local least = ARGV[8] or ''
local is_free = redis.call('EXISTS', KEYS[1], KEYS[3]) == 0
if is_free and not ARGV[9] and #least <= #now_text then
local fence = now_text
if #least == #fence and least > fence then fence = least end
local since = string.sub(now_text, 1, -4)
local record = fence .. ' ' .. ARGV[1] .. ' ' .. since .. ' 0 ' .. ARGV[6]
local last = redis.pcall('SET', KEYS[2], record, 'PX', ARGV[5], 'GET')
if last and last.err then return last end
if not last or string.find(last, ' ', 1, true) == #fence + 1 and last < fence then
redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[4])
if fence == least then return { 'held', tonumber(fence), tonumber(ARGV[3]), now_us } end
return now_us
end
redis.call('SET', KEYS[2], last, 'PX', ARGV[5])
end
local grant_ttl, wait_ttl, place = string.match(ARGV[7], '^(%d+) (%d+) 1 %- (%S+)$')
if grant_ttl and not is_free and not ARGV[9] then
local holder, about =
string.match(redis.call('GET', KEYS[2]) or '', '^%d+ (%S+) %d+ 0 0 (.*)$')
local last = redis.call('ZRANGE', KEYS[3], '-1', '-1', 'WITHSCORES')[2]
local heard = not last
or (redis.call('ZRANGE', KEYS[4], '0', '0', 'WITHSCORES')[2] or 0) - now > 0
if holder and holder ~= ARGV[1] and redis.pcall('GET', KEYS[1]) == holder
and heard and (not last or tonumber(last) < now_us)
and redis.call('ZADD', KEYS[3], 'NX', now_text, ARGV[1]) == 1
then
local delay, own_about = string.match(ARGV[6], '^(%d+)( .*)$')
place = 'mutex 1 1 ' .. grant_ttl .. ' ' .. delay .. ' 0 ' .. place .. own_about
redis.call('HSET', KEYS[5], ARGV[1], place)
redis.call('ZADD', KEYS[4], now + wait_ttl, ARGV[1])
local quarter = 60000 * 250
if not last or math.floor(last / quarter) ~= math.floor(now_us / quarter) then
for at = 3, 5 do redis.call('PEXPIRE', KEYS[at], '60000') end
end
if last then
local ahead = redis.call('ZRANK', KEYS[3], ARGV[1])
return { 'waiting', ahead, 60000, now_us, now_us, holder, 1, about }
end
local left = redis.call('PTTL', KEYS[1])
return { 'waiting', 0, left < 0 and 250 or left + 1, now_us, now_us, holder, 1, about }
end
end
${issueFenceLua}${replicationLua}${recoveryLua}${queueLua}${mutexLua}if is_history_over(ARGV[10]) then return { 'history' } end
local identity, ttl, keep = ARGV[1], tonumber(ARGV[3]), tonumber(ARGV[5])
local least_fence, min_hold = tonumber(least) or 0, tonumber(ARGV[9] or 0)
local delay, about = string.match(ARGV[6], '^(%d+) (.*)$')
delay = tonumber(delay)
local grant_ttl, wait_ttl, waits, ticket, channel =
string.match(ARGV[7], '^(%d+) (%d+) (%d) (%S+) (%S+)$')
local wait = waits == '1'
if ticket == '-' then ticket = '' end
local function take()
local fence, alive = draw(KEYS[2], identity, ttl, delay, min_hold, about, keep, least_fence)
if not fence then return alive end
redis.call('SET', KEYS[1], identity, 'PX', alive)
return { 'held', fence, ttl, now_us }
end
if is_free and paused_until == 0 then return take() end
local keys = keys_at(1, 5)
local holder, grant = read_lock(keys)
if type(holder) == 'table' then return { 'occupied', redis.call('TYPE', keys.lock).ok } end
if holder == identity then
if not grant then
local fence, failure = draw(keys.fence, identity, ttl, delay, min_hold, about, keep)
if not fence then return failure end
grant = read_grant(keys.fence)
end
return { 'held', grant.fence, prolong(keys, keep, grant, ttl, delay, min_hold), now_us }
end
if lost_fence > 0 and was_last(keys, holder, grant) then
leave(keys, identity)
local answer = take()
if answer.err then return answer end
local rest = string.match(redis.call('GET', keys.fence), '^%d+( .*)$')
redis.call('SET', keys.fence, string.format('%.0f', lost_fence) .. rest, 'KEEPTTL')
answer[2] = lost_fence
return answer
end
local other = not grant and other_shape(keys, holder)
if other then return { 'shape', other } end
if wait or ticket ~= '' then
sweep(keys)
local record = { SHAPE, 1, grant_ttl, delay, min_hold, channel, about }
join(keys, identity, ticket, table.concat(record, ' '))
end
if wait then stay(keys, identity, wait_ttl) end
if not holder then
local fence = advance(keys, keep, identity, ttl)
if fence then return { 'held', fence, ttl, now_us } end
if paused_until == 0 and redis.call('EXISTS', keys.lock, keys.line) == 0 then return take() end
holder, grant = read_lock(keys)
end
if not wait then leave(keys, identity) end
local ours = grant and 1 or 0
local shown = grant and grant.about or ''
if not wait then return { 'absent', now_us, holder or '', ours, shown } end
local ahead, own_ticket = rank(keys, identity)
local look = (ahead or 0) == 0 and look_ms(keys, grant) or FAR
return { 'waiting', ahead or 0, look, now_us, own_ticket or '0', holder or '', ours, shown }
`,
}

/** Notes that a list of nodes is in use, and tells which others were, latest last. */
export const enlist: Script = {
  name: 'enlist',
  sha1: '4d589dd229f57f8d805bf2a9f1848a54560ced4f',
  keys: ['lists', 'users'],
  args: ['list', 'by', 'node', 'keep', 'shown'],
  source: `${nowLua}local lists, users = KEYS[1], KEYS[2]
local list, keep, shown = ARGV[1], tonumber(ARGV[4]), tonumber(ARGV[5])
local DAY = 86400000
local node = redis.call('ZRANGEBYSCORE', lists, '+inf', '+inf')[1]
if not node then
node = ARGV[3] .. ' ' .. now
redis.call('ZADD', lists, '+inf', node)
end
for _, over in ipairs({ { '-inf', '(' .. now - keep }, { '(' .. now, '(+inf' } }) do
for _, old in ipairs(redis.call('ZRANGEBYSCORE', lists, over[1], over[2])) do
redis.call('ZREM', lists, old)
redis.call('HDEL', users, old)
end
end
local others = {}
local latest = redis.call('ZRANGE', lists, -2 - shown, -2, 'WITHSCORES')
for at = 1, #latest, 2 do
local other = latest[at]
if other ~= list then
local by = redis.call('HGET', users, other) or ''
others[#others + 1] = { other, by, now - tonumber(latest[at + 1]) }
end
end
if list ~= '' then
redis.call('ZADD', lists, now, list)
redis.call('HSET', users, list, ARGV[2])
end
redis.call('PEXPIRE', lists, DAY)
redis.call('PEXPIRE', users, DAY)
local name, made = string.match(node, '^(%S+) (%d+)$')
return { name, math.max(0, now - tonumber(made)), others }
`,
}

/** Ends the script in front of which it stands with an error when a later fence was seen. */
export const fenceGuard: Script = {
  name: 'fence-guard',
  sha1: '39b9a5ba99f9f05e2b13b36bc442c8af055f228b',
  keys: ['mark', 'others...'],
  args: ['fence', 'remember_ms', 'others...'],
  source: `${checkFenceLua}if later then
return redis.error_reply('STALEFENCE ' .. ARGV[1] .. ' is older than ' .. later)
end
`,
}

/** Writes a value unless a later fence was seen at its mark. */
export const fencedSet: Script = {
  name: 'fenced-set',
  sha1: '231482c4b0f63ef8553a783c3c585bb85192024e',
  keys: ['mark', 'value'],
  args: ['fence', 'remember_ms', 'value', 'expire_ms'],
  source: `${checkFenceLua}if later then
return later
end
if ARGV[4] == '0' then
redis.call('SET', KEYS[2], ARGV[3])
else
redis.call('SET', KEYS[2], ARGV[3], 'PX', ARGV[4])
end
return '0'
`,
}

/** Tells the server's time, and whether leases may stand that it has lost: then it is paused, and nobody may be granted a lock until they are over. */
export const handshake: Script = {
  name: 'handshake',
  sha1: '7cf9f38a25a8e21e9bb157b75ebce2db14ef0081',
  keys: ['record'],
  args: ['known', 'known_run', 'known_life_ms', 'left_ms', 'life_ms', 'ended', 'ended_at', 'keep_ms'],
  source: `${nowLua}${replicationLua}local known, known_run, known_life, left = ARGV[1], ARGV[2], tonumber(ARGV[3]), tonumber(ARGV[4])
local life, keep = tonumber(ARGV[5]), tonumber(ARGV[8])
local history, before, taken_over_at = read_history()
local server = history and redis.pcall('INFO', 'server')
local run = type(server) == 'string' and string.match(server, 'run_id:(%x+)')
if not run then return { now_us, '', '', 0, life, life } end
local FIELDS = {
'history', 'run', 'until', 'before', 'before_until', 'whole', 'life', 'life_before', 'turn',
}
local record = {}
for at, value in ipairs(redis.call('HMGET', KEYS[1], unpack(FIELDS))) do
record[FIELDS[at]] = value or nil
end
local function number(field) return tonumber(record[field] or 0) end
if not record.history then record.life = known_life end
local longest = math.max(life, number('life'), number('life_before'))
local paused = math.min(number('until'), now + math.max(longest, left))
local function is_same(other, other_run)
return other == history or other_run == run and not before
end
local from, from_run = record.history or known, record.run or known_run
if from ~= '' and not is_same(from, from_run) then
record.before, record.before_until, record.whole = from, record.history and paused or 0, ''
paused = now + longest
end
if left > 0 and known ~= record.whole and not is_same(known, known_run) then
paused = math.max(paused, now + left)
record.life = math.max(number('life'), known_life)
end
local ended = ARGV[6]
if ended ~= '' and ended == record.before and ended == before and tonumber(ARGV[7]) <= taken_over_at
then
paused, record.before, record.whole = number('before_until'), '', ended
end
local turn = number('turn')
if now >= turn then
record.life_before, record.life, turn = number('life'), 0, math.huge
end
record.life = math.max(number('life'), life)
longest = math.max(record.life, number('life_before'))
keep = keep + longest
record.turn = math.min(turn, now + keep)
record.history, record.run, record['until'] = history, run, paused
local values = {}
for _, field in ipairs(FIELDS) do
local value = record[field] or ''
values[#values + 1] = field
values[#values + 1] = type(value) == 'number' and string.format('%.0f', value) or value
end
local done = redis.pcall('HSET', KEYS[1], unpack(values))
if type(done) == 'table' and done.err and not string.find(done.err, 'OOM', 1, true) then return done end
redis.call('PEXPIRE', KEYS[1], keep)
return { now_us, history, run, paused > now and paused or 0, record.life, longest }
`,
}

/** Tells what a lock of any kind looks like, and changes nothing. */
export const inspect: Script = {
  name: 'inspect',
  sha1: 'dc86cd8723bbb53715c43776a054fcf4dd5f9b7b',
  keys: ['lock', 'fence', 'line', 'alive', 'places', 'holders', 'leases'],
  args: ['most'],
  source: `${nowLua}${issueFenceLua}${replicationLua}${recoveryLua}${queueLua}${mutexLua}${permitsLua}local keys, most = keys_at(1, 7), tonumber(ARGV[1])
local value = redis.pcall('GET', keys.lock)
if type(value) == 'table' then return { 'occupied', redis.call('TYPE', keys.lock).ok } end
local function mutex_holder()
local grant = read_grant(keys.fence)
local own = grant.fence > 0 and grant.identity
local kept = own and value == '~' .. own
local left = redis.call('PTTL', keys.lock)
if value ~= own and not kept then return { value, 0, 1, left, 0, 0, '' } end
if left == -1 then left = lost_life(keys, grant) end
if left <= 0 then return nil end
if value == own then
local lease = lease_left(grant, left)
kept, left = lease <= 0, lease > 0 and lease or left
end
return { kept and '' or value, 1, 1, left, grant.fence, now - grant.since, grant.about }
end
local function holders_of_permits()
local held, leases = {}, {}
local names = redis.call('ZRANGEBYSCORE', keys.holders, '(' .. now, '+inf')
for at, identity in ipairs(names) do
local from = (at - 1) % SWEEP
if from == 0 then
local last = math.min(at + SWEEP - 1, #names)
leases = redis.call('HMGET', keys.leases, unpack(names, at, last))
end
local lease = read_lease(leases[from + 1])
local left = lease and lease.ends - now
if lease and left <= 0 then
identity, left = '', redis.call('ZSCORE', keys.holders, identity) - now
end
held[#held + 1] = lease and { identity, 1, lease.permits, left, lease.fence,
now - lease.since, lease.about }
end
return held
end
local shape, held = string.match(value or '', '^#(%S+ %d+) %d+$'), {}
if shape then
held = holders_of_permits()
elseif value then
held = { mutex_holder() }
end
local waiting = redis.call('ZCOUNT', keys.alive, '(' .. now, '+inf')
if #held == 0 and waiting == 0 then return { 'free' } end
local line = {}
for _, identity in ipairs(redis.call('ZRANGE', keys.line, 0, most - 1)) do
local place = read_place(redis.call('HGET', keys.places, identity))
if place and tonumber(redis.call('ZSCORE', keys.alive, identity) or 0) > now then
shape = shape or not value and place.shape
line[#line + 1] = { identity, place.permits, place.about }
end
end
return { 'taken', shape or 'mutex 1', waiting, held, line }
`,
}

/** Finds the commands that scripts may not call here, and leaves nothing behind. */
export const permissions: Script = {
  name: 'permissions',
  sha1: '3653666a56ff3f79cf1793f430a8593c8e8ba281',
  keys: ['lock', 'fence', 'line', 'alive', 'places', 'holders', 'leases'],
  args: ['channel'],
  source: `local key = KEYS[1]
local found = {}
local function try(command, ...)
local reply = redis.pcall(command, ...)
if type(reply) ~= 'table' or not reply.err then return true end
local said = string.lower(reply.err)
local denied = string.find(said, 'permission', 1, true) or string.find(said, "^err the user .* can't")
if denied or string.find(said, 'unknown', 1, true) then
found[#found + 1] = command
found[#found + 1] = reply.err
end
return false
end
try('TIME')
local is_set = try('SET', key, '', 'PX', 1000)
try('GET', key)
try('EXISTS', key)
try('TYPE', key)
try('PTTL', key)
try('PEXPIRE', key, 1000)
try('HGET', key, '')
try('HMGET', key, '')
try('HEXISTS', key, '')
try('HDEL', key, '')
if is_set then try('HSET', key, '', '') end
try('ZADD', key, 'XX', 1, '')
try('ZCOUNT', key, 0, 0)
try('ZRANGE', key, 0, 0)
try('ZRANGEBYSCORE', key, 0, 0)
try('ZRANK', key, '')
try('ZREM', key, '')
try('ZSCORE', key, '')
if string.find(ARGV[1], '{', 1, true) then
try('SPUBLISH', ARGV[1], '')
else
try('PUBLISH', ARGV[1], '')
end
try('DEL', key)
return found
`,
}

/** Gives permits back, or leaves the line for them, and grants the next waiters in the same step. */
export const releasePermits: Script = {
  name: 'release-permits',
  sha1: '41cc15bdecf18042142ee1df2ffb099b24213f58',
  keys: ['lock', 'fence', 'line', 'alive', 'places', 'holders', 'leases'],
  args: ['identity', 'min_hold_ms', 'keep_ms', 'force', 'shape', 'fence', 'known'],
  source: `${nowLua}${issueFenceLua}${replicationLua}${recoveryLua}${queueLua}${permitsLua}if is_history_over(ARGV[7]) then return { 'history' } end
local identity, min_hold, keep = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3])
local force = ARGV[4] == '1'
local keys = keys_at(1, 7)
local function clear_after(lock)
local name, cleared = find(lock, identity) and identity or '~' .. identity, false
while redis.call('HEXISTS', keys.leases, name) == 1 do
free(lock, { name })
name, cleared = '~' .. name, true
end
return cleared
end
local function clear_all(lock, fence)
local cleared = false
for _, name in ipairs(redis.call('ZRANGE', keys.holders, 0, -1)) do
local lease = find(lock, name)
local kept = lease.ends <= now or string.sub(name, 1, 1) == '~'
if kept and (fence == 0 or fence == lease.fence) then
free(lock, { name })
cleared = true
end
end
return cleared
end
sweep(keys)
local front = redis.call('ZRANGE', keys.line, 0, 0)[1]
local found = leave(keys, identity)
local lock = open(keys, ARGV[5])
if not lock then return { found and 1 or 0, now_us } end
local lease, kept = find(lock, identity), false
if lease and lease.ends > now then
found = true
local rest = force and 0 or lease.since + min_hold - now
kept = rest > 0
if kept then
lease.ends = 0
redis.call('ZADD', keys.holders, now + rest, identity)
redis.call('HSET', keys.leases, identity, lease_text(lease))
lock.changed = true
else
free(lock, { identity })
end
end
found = found or lost_fence > 0
if force then
local cleared = identity == '' and clear_all(lock, tonumber(ARGV[6])) or identity ~= '' and clear_after(lock)
found = found or cleared
end
admit(lock, keep)
save(lock)
if lock.front and (front == identity or kept or paused_until > 0) then tell_front(keys) end
return { found and 1 or 0, now_us }
`,
}

/** Leaves a mutex, as holder or as waiter, and grants the next waiter in the same step. */
export const release: Script = {
  name: 'release',
  sha1: 'b0e5eb0ce18582a6f3245d49bbda0fcc7e3390a6',
  keys: ['lock', 'fence', 'line', 'alive', 'places'],
  args: ['identity', 'keep_ms', 'force', 'min_hold_ms', 'lock_delay_ms', 'fence', 'known'],
  source: `local identity = ARGV[1]
local holder = redis.pcall('GET', KEYS[1])
local unheard
if holder == identity and not ARGV[4] then
if redis.call('EXISTS', KEYS[3]) == 0 then
redis.call('DEL', KEYS[1])
return 1
end
local function pass_on()
local front, second = unpack(redis.call('ZRANGE', KEYS[3], '0', '1'))
local ttl, channel, about = string.match(redis.call('HGET', KEYS[5], front) or '',
'^mutex 1 1 (%d+) 0 0 (%S+) (.*)$')
if not ttl then return nil end
local time = redis.call('TIME')
local now_us = time[1] * 1000000 + time[2]
local fence = time[1] .. string.sub('00000' .. time[2], -6)
local heard = redis.call('ZSCORE', KEYS[4], front) or '0'
if heard * 1000 <= now_us then return nil end
local send = string.find(channel, '{', 1, true) and 'SPUBLISH' or 'PUBLISH'
if channel ~= ARGV[3] then
local listeners = redis.pcall(send, channel, '')
if type(listeners) ~= 'number' or listeners == 0 then
unheard = channel
return nil
end
end
if second and #ttl < 5 then
local until_ms = redis.call('ZSCORE', KEYS[4], second) or 0
if tonumber(ttl) < (until_ms * 1000 - now_us) / 3000 then return nil end
end
local grant = ' ' .. front .. ' ' .. string.sub(fence, 1, -4) .. ' 0 0 ' .. about
local keep = string.match(about, '^{"ms":%[%d+,(%d+)') or ARGV[2]
if tonumber(ttl) > tonumber(keep) then keep = ttl end
local last = redis.pcall('SET', KEYS[2], fence .. grant, 'PX', keep, 'GET')
if last and (last.err or (tonumber(string.match(last, '^%d+')) or 0) >= now_us) then
if not last.err then redis.call('SET', KEYS[2], last, 'PX', keep) end
return nil
end
redis.call('SET', KEYS[1], front, 'PX', ttl)
if second then
redis.call('HDEL', KEYS[5], front)
redis.call('ZREM', KEYS[4], front)
redis.call('ZREM', KEYS[3], front)
else
redis.call('DEL', KEYS[3], KEYS[4], KEYS[5])
end
local message = front .. ' ' .. fence .. ' ' .. fence .. ' ' .. ttl .. ' ' .. heard
if channel == ARGV[3] then return now_us, message end
redis.pcall(send, channel, message)
return now_us
end
local done, now_us, message = pcall(pass_on)
if done and now_us then return { 1, now_us, message } end
end
${nowLua}${issueFenceLua}${replicationLua}${recoveryLua}${queueLua}${mutexLua}if is_history_over(ARGV[7]) then return { 'history' } end
local keys, keep = keys_at(1, 5), tonumber(ARGV[2])
local force, min_hold = ARGV[3] == '1', tonumber(ARGV[4] or 0)
local plain = force or min_hold == 0 and (ARGV[5] or '0') == '0'
local function keep_for(rest)
redis.call('PEXPIRE', keys.lock, rest)
redis.pcall('SET', keys.lock, '~' .. identity, 'PX', rest)
tell_front(keys)
return { 1, now_us }
end
local function hand_over()
if force and paused_until > 0 then
local rest = string.match(redis.call('GET', keys.fence) or '', '^%d+( .*)$')
if rest then redis.call('SET', keys.fence, string.format('%.0f', now_us) .. rest, 'KEEPTTL') end
end
redis.call('DEL', keys.lock)
advance(keys, keep, nil, nil, unheard)
return { 1, now_us }
end
if holder == identity then
if plain then return hand_over() end
local value, grant = read_lock(keys)
if value ~= identity then
if not value then advance(keys, keep) end
return { 0, now_us }
end
local rest = grant and grant.since + min_hold - now or 0
if rest > 0 then return keep_for(rest) end
return hand_over()
end
if force then
local value, grant = read_lock(keys)
local kept = grant and value == '~' .. grant.identity
local fence = tonumber(ARGV[6] or 0)
local meant = identity == '' and (fence == 0 or fence == grant.fence)
if kept and (meant or identity == grant.identity) then
leave(keys, identity)
return hand_over()
end
holder = value
end
sweep(keys)
local front = redis.call('ZRANGE', keys.line, 0, 0)[1]
local found = leave(keys, identity) or lost_fence > 0 and was_last(keys, read_lock(keys))
if not holder then
advance(keys, keep)
elseif front == identity then
tell_front(keys)
end
return { found and 1 or 0, now_us }
`,
}

/** Keeps many places alive at locks with permits, and says where each stands. */
export const renewPermits: Script = {
  name: 'renew-permits',
  sha1: '095fa8200d6dc24268adf55ad39d2405e9c6b8de',
  keys: ['lock', 'fence', 'line', 'alive', 'places', 'holders', 'leases...'],
  args: ['keep_ms', 'identity', 'ttl_ms', 'wait_ttl_ms', 'fence', 'shape...'],
  source: `${nowLua}${issueFenceLua}${replicationLua}${recoveryLua}${queueLua}${permitsLua}local keep = tonumber(ARGV[1])
local function standing(lock, identity, ttl, wait_ttl, fence)
local keys = lock.keys
local lease = find(lock, identity)
if lease and lease.ends > now then
local left = prolong(lock, identity, lease, ttl, keep, fence)
admit(lock, keep)
return { 'held', lease.fence, left }
end
local here = redis.call('ZSCORE', keys.line, identity)
if here then
stay(keys, identity, wait_ttl)
local granted = admit(lock, keep, identity, ttl)
if granted then return { 'held', granted, ttl } end
else
leave(keys, identity)
admit(lock, keep)
end
local ahead, ticket = rank(keys, identity)
if not ahead then return { 'absent' } end
return { 'waiting', ahead, ahead == 0 and look_ms(lock) or FAR, ticket }
end
local function renew(at, keys)
local identity, ttl, wait_ttl = ARGV[at], tonumber(ARGV[at + 1]), tonumber(ARGV[at + 2])
local lock = open(keys, ARGV[at + 4])
if not lock then
leave(keys, identity)
return { 'absent' }
end
local answer = standing(lock, identity, ttl, wait_ttl, tonumber(ARGV[at + 3]))
save(lock)
return answer
end
${renewAllLua}if is_history_over(ARGV[#KEYS / 7 * 5 + 2]) then return { 'history' } end
return each(7, 5, renew)
`,
}

/** Keeps many places alive at mutexes, held and waiting ones, and says where each stands. */
export const renew: Script = {
  name: 'renew',
  sha1: 'cb32735c4b009df3ffadf077d4ee6a0122893119',
  keys: ['lock', 'fence', 'line', 'alive', 'places...'],
  args: ['keep_ms', 'identity', 'ttl_ms', 'wait_ttl_ms', 'lock_delay_ms', 'min_hold_ms', 'fence...'],
  source: `${nowLua}${issueFenceLua}${replicationLua}${recoveryLua}${queueLua}${mutexLua}local keep = tonumber(ARGV[1])
local function raise(keys, grant, fence)
if fence <= grant.fence then return grant.fence end
local rest = string.match(redis.call('GET', keys.fence), '^%d+( .*)$')
redis.call('SET', keys.fence, string.format('%.0f', fence) .. rest, 'KEEPTTL')
return fence
end
local function renew(at, keys)
local identity, ttl, wait_ttl = ARGV[at], tonumber(ARGV[at + 1]), tonumber(ARGV[at + 2])
local delay, min_hold = tonumber(ARGV[at + 3]), tonumber(ARGV[at + 4])
local holder, grant = read_lock(keys)
if type(holder) == 'table' then return { 'absent' } end
if holder == identity then
if not grant then
local fence, failure = draw(keys.fence, identity, ttl, delay, min_hold, '', keep)
if not fence then return { 'unknown', failure.err } end
grant = read_grant(keys.fence)
end
local left = prolong(keys, keep, grant, ttl, delay, min_hold)
return { 'held', raise(keys, grant, tonumber(ARGV[at + 5])), left }
end
sweep(keys)
if not redis.call('ZSCORE', keys.alive, identity) then
leave(keys, identity)
if not holder then advance(keys, keep) end
return { 'absent' }
end
stay(keys, identity, wait_ttl)
if not holder then
local fence = advance(keys, keep, identity, ttl)
if fence then return { 'held', fence, ttl } end
end
local ahead, ticket = rank(keys, identity)
if not ahead then return { 'absent' } end
local look = FAR
if ahead == 0 then
local _, present = read_lock(keys)
look = look_ms(keys, present)
end
return { 'waiting', ahead, look, ticket }
end
${renewAllLua}if is_history_over(ARGV[#KEYS / 5 * 6 + 2]) then return { 'history' } end
return each(5, 6, renew)
`,
}
