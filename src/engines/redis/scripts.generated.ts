// Written by scripts/embed-lua.mjs from lua/*.lua: edit those and run `npm run build`.
import type { Script } from './script.ts'

const nowLua = `local time = redis.call('TIME')
local now_us = time[1] * 1000000 + time[2]
local now = math.floor(now_us / 1000)
`

const clockMarkLua = `local MARK_TTL = 86400000
local MAX_LEAD_US = 1000
local mark_key, initial_mark, mark
local function lowest_fence()
if not mark then
mark = mark_key and tonumber(redis.pcall('GET', mark_key) or 0) or 0
initial_mark = mark
end
return math.max(now_us, initial_mark + 1)
end
local function retain_fence(fence, fence_ttl)
if not mark_key then return fence_ttl end
lowest_fence()
if fence > mark and fence <= now_us + MAX_LEAD_US then
local raised = math.max(fence, now_us)
local reply = redis.pcall('SET', mark_key, string.format('%.0f', raised), 'PX', MARK_TTL)
if not reply.err then mark = raised end
end
return fence <= mark and fence_ttl or math.max(fence_ttl, MARK_TTL)
end
`

const issueFenceLua = `local function stored_ttls(owner_info)
return string.match(owner_info, '^{"ms":%[(%d+),(%d+)%]')
end
local function issue_fence(key, identity, ttl, delay, min_hold, owner_info, fence_ttl, min_fence)
local fence, expires_at, key_ttl = lowest_fence(), 0, ttl + delay
if min_fence and min_fence > fence then fence = min_fence end
if min_hold > 0 then
expires_at = now + ttl
if min_hold > key_ttl then key_ttl = min_hold end
end
local _, holder_fence_ttl = stored_ttls(owner_info)
fence_ttl = tonumber(holder_fence_ttl or fence_ttl)
if key_ttl > fence_ttl then fence_ttl = key_ttl end
fence_ttl = retain_fence(fence, fence_ttl)
local grant = string.format(' %s %.0f %.0f %.0f ', identity, now, expires_at, delay) .. owner_info
local record, last = string.format('%.0f', fence) .. grant, nil
if redis.REDIS_VERSION_NUM then
last = redis.pcall('SET', key, record, 'PX', fence_ttl, 'GET')
else
last = redis.pcall('GET', key)
local reply = type(last) == 'table' and last or redis.pcall('SET', key, record, 'PX', fence_ttl)
if reply.err then return nil, reply end
end
if not last then return fence, key_ttl end
if last.err then return nil, last end
last = tonumber(string.match(last, '^%d+')) or 0
if last >= fence then
fence = last + 1
fence_ttl = retain_fence(fence, fence_ttl)
redis.call('SET', key, string.format('%.0f', fence) .. grant, 'PX', fence_ttl)
end
return fence, key_ttl
end
`

const replicationLua = `local function read_replication()
local info = redis.pcall('INFO', 'replication')
if type(info) ~= 'string' then return nil end
local previous = string.match(info, 'master_replid2:(%x+)')
if previous and not string.find(previous, '[^0]') then previous = nil end
return string.match(info, 'master_replid:(%x+)'), previous,
tonumber(string.match(info, 'second_repl_offset:(%-?%d+)')), info
end
`

const recoveryLua = `local PAUSE_POLL_MS = 250
local paused_until = 0
local no_handoffs = false
local reclaim
local function replid_changed(recovery)
if not recovery then return false end
local replid, until_ms, flag, fence, held_ms, lost =
string.match(recovery, '^(%S+) ?(%d*) ?(%d?) ?(%d*) ?(%d*) ?(%d?)$')
paused_until, no_handoffs = tonumber(until_ms) or 0, flag == '1'
if fence ~= '' then
reclaim = { fence = tonumber(fence), granted_at = now - held_ms, may_be_lost = lost == '1' }
end
return replid ~= '*' and replid ~= read_replication()
end
local function pause_ms(fits)
return fits and paused_until > 0 and math.max(1, paused_until - now) or nil
end
`

const queueLua = `local QUEUE_TTL = 60000
local IDLE_POLL_MS = 60000
local MAX_SWEEP = 1000
local function lock_ttl(ttl, delay, min_hold)
return math.max(ttl + delay, min_hold)
end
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
local function read_head(keys)
local head = redis.call('ZRANGE', keys.queue, 0, 0)[1]
return head, head and parse_entry(redis.call('HGET', keys.entries, head))
end
local function publish(channel, message)
local polls = string.sub(channel, -1) == '?'
if polls then channel = string.sub(channel, 1, -2) end
local listeners = string.find(channel, '{', 1, true) and redis.pcall('SPUBLISH', channel, message)
if not listeners or type(listeners) == 'table' and string.find(listeners.err, 'Unknown') then
listeners = redis.pcall('PUBLISH', channel, message)
end
return polls or listeners ~= 0
end
local function is_reachable(channel)
return publish(channel, '')
end
local function format_grant(identity, fence, ttl, alive_until)
return string.format('%s %.0f %.0f %.0f %.0f', identity, fence, now_us, ttl, alive_until)
end
local function wake_head(keys)
local head, entry = read_head(keys)
return entry and publish(entry.channel, head)
end
local function dequeue(keys, ...)
redis.call('HDEL', keys.entries, ...)
redis.call('ZREM', keys.alive, ...)
return redis.call('ZREM', keys.queue, ...) > 0
end
local function wake_head_if_late(keys, key_ttl, caller)
local head = redis.call('ZRANGE', keys.queue, 0, 0)[1]
if not head or head == caller then return end
local alive_until = tonumber(redis.call('ZSCORE', keys.alive, head) or 0)
if key_ttl < (alive_until - now) / 3 then wake_head(keys) end
end
local function wake_skipped(skipped)
for channel, identities in pairs(skipped) do
publish(channel, table.concat(identities, '\\n'))
end
end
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
local function update_channel(keys, identity, channel)
if channel == '' then return end
local before, stored, after = string.match(redis.call('HGET', keys.entries, identity) or '',
'^(%S+ %d+ %d+ %d+ %d+ %d+ )(%S+)( .*)$')
if stored and stored ~= channel then
redis.call('HSET', keys.entries, identity, before .. channel .. after)
end
end
local function keep_alive(keys, identity, wait_ttl)
redis.call('PEXPIRE', keys.queue, QUEUE_TTL)
if redis.REDIS_VERSION_NUM then
redis.call('ZADD', keys.alive, 'GT', now + wait_ttl, identity)
elseif now + wait_ttl > tonumber(redis.call('ZSCORE', keys.alive, identity) or 0) then
redis.call('ZADD', keys.alive, now + wait_ttl, identity)
end
redis.call('PEXPIRE', keys.alive, QUEUE_TTL)
redis.call('PEXPIRE', keys.entries, QUEUE_TTL)
end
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
local function rank(keys, identity)
local ahead = redis.call('ZRANK', keys.queue, identity)
return ahead, ahead and string.format('%.0f', redis.call('ZSCORE', keys.queue, identity))
end
`

const permitsLua = `local MAX_GRANTS, BATCH_SIZE = 200, 100
local function parse_lease(text)
local permits, fence, granted_at, expires_at, delay, min_hold, owner_info =
string.match(text or '', '^(%d+) (%d+) (%d+) (%d+) (%d+) (%d+) (.*)$')
if not permits then return nil end
return {
permits = tonumber(permits), fence = tonumber(fence), granted_at = tonumber(granted_at),
expires_at = tonumber(expires_at), delay = tonumber(delay), min_hold = tonumber(min_hold),
owner_info = owner_info,
}
end
local function format_lease(lease)
return string.format('%.0f %.0f %.0f %.0f %.0f %.0f ', lease.permits, lease.fence,
lease.granted_at, lease.expires_at, lease.delay, lease.min_hold) .. lease.owner_info
end
local function find_lease(lock, identity)
return parse_lease(redis.call('HGET', lock.keys.leases, identity))
end
local function remove_holders(lock, identities)
for _, text in ipairs(redis.call('HMGET', lock.keys.leases, unpack(identities))) do
local lease = parse_lease(text)
lock.taken = lock.taken - (lease and lease.permits or 0)
end
redis.call('ZREM', lock.keys.holders, unpack(identities))
redis.call('HDEL', lock.keys.leases, unpack(identities))
lock.changed = true
end
local function save_lock(lock)
if not lock.changed then return end
local keys = lock.keys
local last = redis.call('ZRANGE', keys.holders, -1, -1, 'WITHSCORES')[2]
if not last then
redis.call('DEL', keys.lock, keys.holders, keys.leases)
return
end
local remaining = math.max(1, last - now)
local value = string.format('#%s %.0f', lock.shape, lock.taken)
redis.call('SET', keys.lock, value, 'PX', remaining)
redis.call('PEXPIRE', keys.holders, remaining)
redis.call('PEXPIRE', keys.leases, remaining)
end
local function all_store_capacity(identities, hash)
for first = 1, #identities, MAX_SWEEP do
local last = math.min(first + MAX_SWEEP - 1, #identities)
for _, text in ipairs(redis.call('HMGET', hash, unpack(identities, first, last))) do
if text and not string.find(text, ' {"of":', 1, true) then return false end
end
end
return true
end
local function common_shape(keys, found, shape, is_joining)
if found == shape then return found end
local kind, capacity = string.match(found, '^(%S+) (%d+)$')
local own_kind, own_capacity = string.match(shape, '^(%S+) (%d+)$')
if kind ~= own_kind then return nil end
if not is_joining or tonumber(capacity) < tonumber(own_capacity) then return found end
local all_known = all_store_capacity(redis.call('ZRANGE', keys.holders, 0, -1), keys.leases)
and all_store_capacity(redis.call('ZRANGE', keys.queue, 0, -1), keys.entries)
return all_known and shape or nil
end
local function load_lock(keys, shape, is_joining)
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
local _, entry = read_head(keys)
found = entry and entry.shape
end
local common = common_shape(keys, found or shape, shape, is_joining)
if not common then return nil, { 'shape', found } end
local lock = {
keys = keys, shape = common, taken = tonumber(taken) or 0, changed = taken and common ~= found,
}
local expired = redis.call('ZRANGEBYSCORE', keys.holders, '-inf', now, 'LIMIT', 0, MAX_SWEEP)
if #expired > 0 then
remove_holders(lock, expired)
save_lock(lock)
end
lock.has_more_expired = #expired == MAX_SWEEP
sweep(keys)
return lock
end
local function read_fence(lock)
local last, revoked = string.match(redis.call('GET', lock.keys.fence) or '', '^(%d*)([!:%d]*)')
if revoked ~= '' then
revoked = string.gsub(revoked, '!%d+:(%d+)', function(ms) return tonumber(ms) <= now and '' end)
end
return tonumber(last) or 0, revoked
end
local function record_ttl(lock, fence, ttl, revoked)
if revoked ~= '' then ttl = math.max(ttl, redis.call('PTTL', lock.keys.fence)) end
return retain_fence(fence, ttl)
end
local function issue_fences(lock, count, key_ttl, fence_ttl, min_fence)
local last, revoked = read_fence(lock)
local first = math.max(last + 1, lowest_fence(), min_fence or 0)
local record = string.format('%.0f', first + count - 1) .. revoked
local ttl = record_ttl(lock, first + count - 1, math.max(fence_ttl, key_ttl), revoked)
local reply = redis.pcall('SET', lock.keys.fence, record, 'PX', ttl)
if reply.err then return nil, reply end
return first
end
local function add_holders(lock, granted, granted_at)
granted_at = granted_at or now
local scores, fields = {}, {}
for _, waiter in ipairs(granted) do
local entry = waiter.entry
scores[#scores + 1] = now + lock_ttl(waiter.ttl, entry.delay, granted_at + entry.min_hold - now)
scores[#scores + 1] = waiter.identity
fields[#fields + 1] = waiter.identity
fields[#fields + 1] = format_lease({
permits = entry.permits, fence = waiter.fence, granted_at = granted_at,
expires_at = now + waiter.ttl, delay = entry.delay, min_hold = entry.min_hold,
owner_info = entry.owner_info,
})
lock.taken = lock.taken + entry.permits
end
if #granted == 0 then return end
redis.call('ZADD', lock.keys.holders, unpack(scores))
redis.call('HSET', lock.keys.leases, unpack(fields))
lock.changed = true
end
local function next_batch(lock, head, limit, caller, caller_ttl)
local keys, taken = lock.keys, lock.taken
local available = head and head.capacity - taken or 1
local last = math.max(1, math.min(limit, BATCH_SIZE, available)) - 1
local identities = redis.call('ZRANGE', keys.queue, 0, last)
local records = redis.call('HMGET', keys.entries, unpack(identities))
local batch, key_ttl = {}, 0
for i, identity in ipairs(identities) do
local entry = parse_entry(records[i])
if entry and taken + entry.permits > entry.capacity then break end
local ttl = identity == caller and caller_ttl or entry and entry.ttl
batch[i] = { identity = identity, entry = entry, ttl = ttl }
if entry then
taken = taken + entry.permits
key_ttl = math.max(key_ttl, lock_ttl(ttl, entry.delay, entry.min_hold))
end
end
return batch, key_ttl
end
local function filter_reachable(batch, caller, channels, skipped)
local found = {}
for _, waiter in ipairs(batch) do
local channel = waiter.entry and waiter.identity ~= caller and waiter.entry.channel
if channel and channels[channel] == nil then channels[channel] = is_reachable(channel) end
if channel and not channels[channel] then
skipped[channel] = skipped[channel] or {}
table.insert(skipped[channel], waiter.identity)
elseif waiter.entry then
found[#found + 1] = waiter
end
end
return found
end
local function notify_granted(lock, granted, caller)
local messages = {}
for _, waiter in ipairs(granted) do
if waiter.identity ~= caller then
local channel = waiter.entry.channel
local alive_until = redis.call('ZSCORE', lock.keys.alive, waiter.identity) or 0
messages[channel] = messages[channel] or {}
table.insert(messages[channel],
format_grant(waiter.identity, waiter.fence, waiter.ttl, alive_until))
end
end
for channel, texts in pairs(messages) do publish(channel, table.concat(texts, '\\n')) end
end
local function admit(lock, fence_ttl, caller, caller_ttl)
local keys, channels, skipped = lock.keys, {}, {}
if paused_until > 0 then
lock.head = read_head(keys)
return nil
end
local caller_fence, budget, min_ttl = nil, MAX_GRANTS, math.huge
local function grant_next()
local head, entry = read_head(keys)
lock.head = head
if not head or entry and lock.taken + entry.permits > entry.capacity then return false end
if budget <= 0 or no_handoffs and head ~= caller then
budget = budget - 1
if wake_head(keys) or budget <= -MAX_GRANTS then return false end
dequeue(keys, head)
return true
end
local batch, key_ttl = next_batch(lock, entry, no_handoffs and 1 or budget, caller, caller_ttl)
local first = issue_fences(lock, #batch, key_ttl, fence_ttl)
if not first then return false end
local identities = {}
for i, waiter in ipairs(batch) do
waiter.fence = first + i - 1
identities[i] = waiter.identity
if waiter.identity == caller then caller_fence = waiter.fence end
end
local granted = filter_reachable(batch, caller, channels, skipped)
add_holders(lock, granted)
notify_granted(lock, granted, caller)
dequeue(keys, unpack(identities))
for _, waiter in ipairs(granted) do
min_ttl = math.min(min_ttl, lock_ttl(waiter.ttl, waiter.entry.delay, waiter.entry.min_hold))
end
budget = budget - #batch
return true
end
while grant_next() do end
wake_skipped(skipped)
if min_ttl < math.huge then wake_head_if_late(keys, min_ttl, caller) end
return caller_fence
end
local function extend_key(key, ms)
if redis.REDIS_VERSION_NUM then
return redis.call('PEXPIRE', key, ms, 'GT') == 0 and redis.call('PTTL', key) == -1
end
local remaining = redis.call('PTTL', key)
if remaining ~= -1 then redis.call('PEXPIRE', key, math.max(ms, remaining)) end
return remaining == -1
end
local function extend(lock, identity, lease, ttl, fence_ttl, fence)
local keys = lock.keys
if now + ttl <= lease.expires_at and fence <= lease.fence then return lease.expires_at - now end
lease.expires_at = math.max(lease.expires_at, now + ttl)
local free_at = math.max(lease.expires_at + lease.delay, lease.granted_at + lease.min_hold)
local remaining = free_at - now
for _, key in ipairs({ keys.lock, keys.holders, keys.leases }) do
if extend_key(key, remaining) then lock.changed = true end
end
if extend_key(keys.fence, math.max(fence_ttl, remaining)) then
redis.call('PEXPIRE', keys.fence, math.max(fence_ttl, remaining))
end
if fence > lease.fence then
lease.fence = fence
local last, revoked = read_fence(lock)
last = math.max(last, fence)
redis.call('SET', keys.fence, string.format('%.0f', last) .. revoked,
'PX', record_ttl(lock, last, math.max(fence_ttl, remaining), revoked))
end
redis.call('ZADD', keys.holders, free_at, identity)
redis.call('HSET', keys.leases, identity, format_lease(lease))
return lease.expires_at - now
end
local function next_poll_ms(lock)
if paused_until > 0 then return PAUSE_POLL_MS end
local first = redis.call('ZRANGE', lock.keys.holders, 0, 0, 'WITHSCORES')[2]
return first and math.max(0, first - now) + 1 or IDLE_POLL_MS
end
`

const reclaimPermitsLua = `local SUSPENDED = '~suspended:'
local function resolve_lost_lease(lock, identity, is_exclusive)
if find_lease(lock, SUSPENDED .. identity) then
remove_holders(lock, { SUSPENDED .. identity })
return not is_exclusive
end
if not reclaim or not reclaim.may_be_lost then return false end
local last, revoked = read_fence(lock)
if string.find(revoked, string.format('!%.0f:', reclaim.fence), 1, true) then return false end
return last <= reclaim.fence or paused_until > 0 and not is_exclusive
end
local function suspend(lock, identity, lease)
local keys, name = lock.keys, SUSPENDED .. identity
lease.expires_at = 0
redis.call('HSET', keys.leases, name, format_lease(lease))
redis.call('ZADD', keys.holders, redis.call('ZSCORE', keys.holders, identity), name)
redis.call('HDEL', keys.leases, identity)
redis.call('ZREM', keys.holders, identity)
end
local function make_room(lock, entry)
if lock.taken + entry.permits <= entry.capacity then return true end
local older, older_permits, needed, capacity = {}, 0, entry.permits, entry.capacity
for _, identity in ipairs(redis.call('ZRANGE', lock.keys.holders, 0, -1)) do
local lease = string.sub(identity, 1, #SUSPENDED) ~= SUSPENDED and find_lease(lock, identity)
if lease and lease.fence > reclaim.fence then
needed = needed + lease.permits
capacity = math.max(capacity, string.match(lease.owner_info, '^{"of":(%d+)') or 0)
elseif lease and lease.expires_at > now then
older[identity], older_permits = lease, older_permits + lease.permits
end
end
if needed > capacity then return false end
if needed + older_permits > capacity then
for identity, lease in pairs(older) do suspend(lock, identity, lease) end
end
return true
end
local function reclaim_permits(lock, identity, entry, ttl, fence_ttl)
local keys = lock.keys
dequeue(keys, identity)
local is_allowed = resolve_lost_lease(lock, identity, entry.permits == entry.capacity)
if not is_allowed or not make_room(lock, entry) then return nil end
remove_holders(lock, { identity })
local key_ttl = math.max(fence_ttl, lock_ttl(ttl, entry.delay, entry.min_hold))
local last, revoked = read_fence(lock)
last = string.format('%.0f', math.max(last, reclaim.fence)) .. revoked
redis.call('SET', keys.fence, last, 'PX', math.max(key_ttl, redis.call('PTTL', keys.fence)))
add_holders(lock, { { identity = identity, entry = entry, fence = reclaim.fence, ttl = ttl } },
reclaim.granted_at)
return reclaim.fence
end
`

const acquirePermitsLua = `mark_key = KEYS[8]
local identity, owner_info, shape = ARGV[1], ARGV[12], ARGV[14]
local ttl, fence_ttl, wait = tonumber(ARGV[2]), tonumber(ARGV[7]), ARGV[9] == '1'
local record = { shape, ARGV[15], ARGV[3], ARGV[5], ARGV[6], ARGV[11], owner_info }
local entry = parse_entry(table.concat(record, ' '))
if replid_changed(ARGV[16]) then return { 'history' } end
if now > tonumber(ARGV[8]) then return { 'late', now_us } end
local keys = keys_at(1, 7)
local lock, conflict = load_lock(keys, shape, true)
if not lock then return conflict end
local function move_cooldown_aside()
local name = '~' .. identity
while redis.call('HEXISTS', keys.leases, name) == 1 do name = '~' .. name end
redis.call('HSET', keys.leases, name, redis.call('HGET', keys.leases, identity))
redis.call('ZADD', keys.holders, redis.call('ZSCORE', keys.holders, identity), name)
redis.call('HDEL', keys.leases, identity)
redis.call('ZREM', keys.holders, identity)
end
local function try_acquire()
if paused_until > 0 or lock.head then return nil end
if lock.taken + entry.permits > entry.capacity then return nil end
local key_ttl = lock_ttl(ttl, entry.delay, entry.min_hold)
local fence, failure = issue_fences(lock, 1, key_ttl, fence_ttl, tonumber(ARGV[13]))
if not fence then return nil, failure end
add_holders(lock, { { identity = identity, entry = entry, fence = fence, ttl = ttl } })
return fence
end
local function acquire()
local lease = find_lease(lock, identity)
if lease and lease.expires_at > now then
local remaining = extend(lock, identity, lease, ttl, fence_ttl, 0)
admit(lock, fence_ttl)
return lease.fence, remaining
end
if reclaim then return reclaim_permits(lock, identity, entry, ttl, fence_ttl), ttl end
if lease then move_cooldown_aside() end
local has_position = ARGV[10] ~= '' or redis.call('ZSCORE', keys.queue, identity)
if not has_position then
admit(lock, fence_ttl)
local fence, failure = try_acquire()
if fence or failure then return fence, failure or ttl end
end
if wait or has_position then enqueue(keys, identity, ARGV[10], table.concat(record, ' ')) end
if wait then keep_alive(keys, identity, ARGV[4]) end
local fence = has_position and admit(lock, fence_ttl, identity, ttl)
if not fence and not wait then
dequeue(keys, identity)
admit(lock, fence_ttl)
end
return fence, ttl
end
local fence, remaining = acquire()
if not fence and type(remaining) == 'table' then return remaining end
save_lock(lock)
if fence then return { 'held', fence, remaining, now_us } end
if lock.has_more_expired and not wait then return { 'again', now_us } end
local holder = redis.call('ZRANGE', keys.holders, 0, 0)[1] or ''
local holder_lease = holder ~= '' and find_lease(lock, holder)
if holder_lease and holder_lease.expires_at <= now then holder = '~' .. holder end
local holder_info = holder_lease and holder_lease.owner_info or ''
local pause = pause_ms(lock.taken + entry.permits <= entry.capacity)
if not wait then return { 'absent', now_us, holder, 1, holder_info, pause } end
local ahead, ticket = rank(keys, identity)
local poll_ms = (ahead or 0) == 0 and next_poll_ms(lock) or IDLE_POLL_MS
return { 'waiting', ahead or 0, poll_ms, now_us, ticket or '0', holder, 1, holder_info, pause }
`

const advanceMarkLua = `local function advance_mark(key, time_text)
local last
if redis.REDIS_VERSION_NUM then
last = redis.pcall('SET', key, time_text, 'PX', '86400000', 'GET')
else
last = redis.pcall('GET', key)
if redis.pcall('SET', key, time_text, 'PX', '86400000').err then return false end
end
if not last then return true end
if last.err then return false end
if last < time_text then return true end
local lead_ms = math.max(0, ((tonumber(last) or 0) - time_text) / 1000)
redis.pcall('SET', key, last, 'PX', string.format('%.0f', 86400000 + lead_ms))
return false
end
`

const freeMutexLua = `local function is_plain_claim(args)
if not args[10] or args[9] ~= '0' then return not args[9] end
local info = redis.pcall('INFO', 'replication')
return type(info) == 'string' and string.find(info, 'master_replid:' .. args[10], 1, true)
end
local function grant_free(lock_key, fence_key, args, fence, granted_at)
local record = fence .. ' ' .. args[1] .. ' ' .. granted_at .. ' 0 ' .. args[6]
local last
if redis.REDIS_VERSION_NUM then
last = redis.pcall('SET', fence_key, record, 'PX', args[5], 'GET')
else
last = redis.call('GET', fence_key)
redis.call('SET', fence_key, record, 'PX', args[5])
end
if last and last.err then return last end
if not last or string.find(last, ' ', 1, true) == #fence + 1 and last < fence then
redis.call('SET', lock_key, args[1], 'PX', args[4])
return true
end
redis.call('SET', fence_key, last, 'PX', args[5])
return false
end
`

const acquireLua = `if now > tonumber(ARGV[2]) then return { 'late', now_us } end
local now_text = time[1] .. string.sub('00000' .. time[2], -6)
local min_text = ARGV[8] or ''
local is_free = redis.call('EXISTS', KEYS[1], KEYS[3]) == 0
local is_plain = is_plain_claim(ARGV)
if is_free and is_plain and #min_text <= #now_text
and (not KEYS[6] or advance_mark(KEYS[6], now_text))
then
local fence = now_text
if #min_text == #fence and min_text > fence then fence = min_text end
local granted = grant_free(KEYS[1], KEYS[2], ARGV, fence, string.sub(now_text, 1, -4))
if granted == true then
return fence == min_text and { 'held', tonumber(fence), tonumber(ARGV[3]), now_us } or now_us
end
if granted then return granted end
end
local grant_ttl, wait_ttl, ticket, entry = string.match(ARGV[7], '^(%d+) (%d+) 1 ([%d-]+) (%S+)$')
if grant_ttl and not is_free and is_plain then
local has_ticket = ticket ~= '-'
local holder, holder_info =
string.match(redis.call('GET', KEYS[2]) or '', '^%d+ (%S+) %d+ 0 0 (.*)$')
local last = redis.call('ZRANGE', KEYS[3], '-1', '-1', 'WITHSCORES')[2]
local all_alive = not last
or (redis.call('ZRANGE', KEYS[4], '0', '0', 'WITHSCORES')[2] or 0) - now > 0
if holder and holder ~= ARGV[1] and redis.pcall('GET', KEYS[1]) == holder
and all_alive and (has_ticket or not last or tonumber(last) < now_us)
and redis.call('ZADD', KEYS[3], 'NX', has_ticket and ticket or now_text, ARGV[1]) == 1
then
local delay, owner_info = string.match(ARGV[6], '^(%d+)( .*)$')
entry = 'mutex 1 1 ' .. grant_ttl .. ' ' .. delay .. ' 0 ' .. entry .. owner_info
redis.call('HSET', KEYS[5], ARGV[1], entry)
redis.call('ZADD', KEYS[4], now + wait_ttl, ARGV[1])
local quarter = 60000 * 250
if has_ticket or not last or math.floor(last / quarter) ~= math.floor(now_us / quarter) then
for i = 3, 5 do redis.call('PEXPIRE', KEYS[i], '60000') end
end
if not has_ticket then ticket = now_us end
local ahead = last and redis.call('ZRANK', KEYS[3], ARGV[1]) or 0
if ahead > 0 then
return { 'waiting', ahead, 60000, now_us, ticket, holder, 1, holder_info }
end
local remaining = redis.call('PTTL', KEYS[1])
return { 'waiting', 0, remaining < 0 and 250 or remaining + 1,
now_us, ticket, holder, 1, holder_info }
end
end
`

const mutexLua = `local SHAPE = 'mutex 1'
local FOREIGN_POLL_MS = 250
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
local function lease_remaining(grant, remaining)
return grant.expires_at > 0 and grant.expires_at - now or remaining - grant.delay
end
local function recover_ttl(keys, grant)
local remaining = redis.call('PTTL', keys.fence)
local key_ttl, fence_ttl = stored_ttls(grant.owner_info)
if not key_ttl then return remaining > 0 and remaining or FALLBACK_TTL end
return remaining > 0 and math.min(key_ttl, key_ttl - fence_ttl + remaining) or tonumber(key_ttl)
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
local remaining = redis.call('PTTL', keys.lock)
if remaining == -1 then
grant.is_estimated = true
remaining = recover_ttl(keys, grant)
redis.call('PEXPIRE', keys.lock, remaining)
if remaining <= 0 then return false, nil end
end
if value == grant.identity and lease_remaining(grant, remaining) <= 0 then
value = '~' .. value
redis.pcall('SET', keys.lock, value, 'KEEPTTL')
end
return value, grant
end
local function is_latest_grant(keys, holder, grant)
local last = tonumber(string.match(redis.call('GET', keys.fence) or '', '^%d+')) or 0
return reclaim.may_be_lost and (grant or not holder) and last <= reclaim.fence
end
local function conflicting_shape(keys, value)
local shape = value and string.match(value, '^#(%S+ %d+) %d+$')
if not shape then
local _, entry = read_head(keys)
shape = entry and entry.shape
end
return shape ~= SHAPE and shape or nil
end
local function extend(keys, fence_ttl, grant, ttl, delay, min_hold)
local remaining = lease_remaining(grant, redis.call('PTTL', keys.lock))
if remaining >= ttl and not grant.is_estimated then return remaining end
local key_ttl = math.max(ttl + delay, grant.granted_at + min_hold - now)
redis.call('PEXPIRE', keys.lock, key_ttl)
local _, stored_ttl = stored_ttls(grant.owner_info)
local record_ttl =
retain_fence(grant.fence, math.max(fence_ttl, key_ttl, tonumber(stored_ttl or 0)))
if grant.expires_at > 0 then
local text = redis.call('GET', keys.fence)
local prefix, suffix = string.match(text, '^(%d+ %S+ %d+ )%d+( .*)$')
redis.call('SET', keys.fence, prefix .. string.format('%.0f', now + ttl) .. suffix,
'PX', record_ttl)
else
redis.call('PEXPIRE', keys.fence, record_ttl)
end
return ttl
end
local function advance(keys, fence_ttl, caller, caller_ttl, dead_channel)
sweep(keys)
if paused_until > 0 then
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
if channel and not skipped[channel] and not is_reachable(channel) then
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
local function next_poll_ms(keys, ours)
if paused_until > 0 then return PAUSE_POLL_MS end
local remaining = redis.call('PTTL', keys.lock)
if remaining < 0 then return FOREIGN_POLL_MS end
return ours and remaining + 1 or math.min(remaining + 1, FOREIGN_POLL_MS)
end
`

const acquireLua2 = `mark_key = KEYS[6]
if replid_changed(ARGV[10]) then return { 'history' } end
local identity, ttl, fence_ttl = ARGV[1], tonumber(ARGV[3]), tonumber(ARGV[5])
local min_fence, min_hold = tonumber(min_text) or 0, tonumber(ARGV[9] or 0)
local delay, owner_info = string.match(ARGV[6], '^(%d+) (.*)$')
delay = tonumber(delay)
local grant_ttl, wait_ttl, wait_flag, ticket, channel =
string.match(ARGV[7], '^(%d+) (%d+) (%d) (%S+) (%S+)$')
local wait = wait_flag == '1'
if ticket == '-' then ticket = '' end
local function grant_to_caller()
local fence, key_ttl =
issue_fence(KEYS[2], identity, ttl, delay, min_hold, owner_info, fence_ttl, min_fence)
if not fence then return key_ttl end
redis.call('SET', KEYS[1], identity, 'PX', key_ttl)
return { 'held', fence, ttl, now_us }
end
if is_free and paused_until == 0 and not reclaim then return grant_to_caller() end
local keys = keys_at(1, 5)
local holder, grant = read_lock(keys)
if type(holder) == 'table' then return { 'occupied', redis.call('TYPE', keys.lock).ok } end
if holder == identity then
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
local record = string.format('%.0f %s %.0f %.0f ', reclaim.fence, identity, reclaim.granted_at,
min_hold > 0 and now + ttl or 0)
local key_ttl = lock_ttl(ttl, delay, reclaim.granted_at + min_hold - now)
redis.call('SET', keys.fence, record .. ARGV[6], 'PX', fence_ttl)
redis.call('SET', keys.lock, identity, 'PX', key_ttl)
return { 'held', reclaim.fence, ttl, now_us }
end
local conflict = not grant and conflicting_shape(keys, holder)
if conflict then return { 'shape', conflict } end
if wait or ticket ~= '' then
sweep(keys)
local record = { SHAPE, 1, grant_ttl, delay, min_hold, channel, owner_info }
enqueue(keys, identity, ticket, table.concat(record, ' '))
end
if wait then keep_alive(keys, identity, wait_ttl) end
if not holder then
local fence = advance(keys, fence_ttl, identity, ttl)
if fence then return { 'held', fence, ttl, now_us } end
if paused_until == 0 and redis.call('EXISTS', keys.lock, keys.queue) == 0 then
return grant_to_caller()
end
holder, grant = read_lock(keys)
end
if not wait then dequeue(keys, identity) end
local ours = grant and 1 or 0
local holder_info = grant and grant.owner_info or ''
local pause = pause_ms(not holder)
if not wait then return { 'absent', now_us, holder or '', ours, holder_info, pause } end
local ahead, own_ticket = rank(keys, identity)
local poll_ms = (ahead or 0) == 0 and next_poll_ms(keys, grant) or IDLE_POLL_MS
return { 'waiting', ahead or 0, poll_ms, now_us, own_ticket or '0',
holder or '', ours, holder_info, pause }
`

const releaseLua = `local identity = ARGV[1]
local holder = redis.pcall('GET', KEYS[1])
local dead_channel
local is_plain = not ARGV[4] or ARGV[3] ~= '1' and ARGV[4] == '0' and ARGV[5] == '0'
if holder == identity and is_plain then
if redis.call('EXISTS', KEYS[3]) == 0 then
redis.call('DEL', KEYS[1])
return 1
end
`

const releaseLua2 = `local function fast_handoff()
local info = ARGV[7] and redis.call('INFO', 'replication')
if info and not string.find(info, 'master_replid:' .. ARGV[7], 1, true) then return nil end
local head, second = unpack(redis.call('ZRANGE', KEYS[3], '0', '1'))
local ttl, channel, owner_info = string.match(redis.call('HGET', KEYS[5], head) or '',
'^mutex 1 1 (%d+) 0 0 (%S+) (.*)$')
if not ttl then return nil end
local time = redis.call('TIME')
local now_us = time[1] * 1000000 + time[2]
local fence = time[1] .. string.sub('00000' .. time[2], -6)
local alive_until = redis.call('ZSCORE', KEYS[4], head) or '0'
if alive_until * 1000 <= now_us then return nil end
local command = string.find(channel, '{', 1, true) and 'SPUBLISH' or 'PUBLISH'
if channel ~= ARGV[3] then
local listeners = string.sub(channel, -1) ~= '?' and redis.pcall(command, channel, '')
if listeners == 0 then dead_channel = channel end
if dead_channel or type(listeners) ~= 'number' then return nil end
end
if second and #ttl < 5 then
local until_ms = redis.call('ZSCORE', KEYS[4], second) or 0
if tonumber(ttl) < (until_ms * 1000 - now_us) / 3000 then return nil end
end
local grant = ' ' .. head .. ' ' .. string.sub(fence, 1, -4) .. ' 0 0 ' .. owner_info
local fence_ttl = string.match(owner_info, '^{"ms":%[%d+,(%d+)') or ARGV[2]
if tonumber(ttl) > tonumber(fence_ttl) then fence_ttl = ttl end
if KEYS[6] and not advance_mark(KEYS[6], fence) then return nil end
local last
if redis.REDIS_VERSION_NUM then
last = redis.pcall('SET', KEYS[2], fence .. grant, 'PX', fence_ttl, 'GET')
else
last = redis.call('GET', KEYS[2])
redis.call('SET', KEYS[2], fence .. grant, 'PX', fence_ttl)
end
if last and (last.err or (tonumber(string.match(last, '^%d+')) or 0) >= now_us) then
if KEYS[6] then fence_ttl = math.max(tonumber(fence_ttl), 86400000) end
if not last.err then redis.call('SET', KEYS[2], last, 'PX', fence_ttl) end
return nil
end
redis.call('SET', KEYS[1], head, 'PX', ttl)
if second then
redis.call('HDEL', KEYS[5], head)
redis.call('ZREM', KEYS[4], head)
redis.call('ZREM', KEYS[3], head)
else
redis.call('DEL', KEYS[3], KEYS[4], KEYS[5])
end
local message = head .. ' ' .. fence .. ' ' .. fence .. ' ' .. ttl .. ' ' .. alive_until
if channel == ARGV[3] then return now_us, message end
redis.pcall(command, channel, message)
return now_us
end
local ok, now_us, message = pcall(fast_handoff)
if ok and now_us then return { 1, now_us, message } end
end
`

const releaseLua3 = `mark_key = KEYS[6]
if replid_changed(ARGV[7]) then return { 'history' } end
local keys, fence_ttl = keys_at(1, 5), tonumber(ARGV[2])
local force, min_hold = ARGV[3] == '1', tonumber(ARGV[4] or 0)
local no_cooldown = force or min_hold == 0 and (ARGV[5] or '0') == '0'
local function start_cooldown(cooldown_ms)
redis.call('PEXPIRE', keys.lock, cooldown_ms)
redis.pcall('SET', keys.lock, '~' .. identity, 'PX', cooldown_ms)
wake_head(keys)
return { 1, now_us }
end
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
local fence = tonumber(ARGV[6] or 0)
local matches_fence = in_cooldown and identity == '' and (fence == 0 or fence == grant.fence)
if in_cooldown and (matches_fence or identity == grant.identity) then
dequeue(keys, identity)
return release_and_advance()
end
holder = value
end
sweep(keys)
local head = redis.call('ZRANGE', keys.queue, 0, 0)[1]
local found = dequeue(keys, identity) or reclaim and is_latest_grant(keys, read_lock(keys))
if not holder then
advance(keys, fence_ttl)
elseif head == identity then
wake_head(keys)
end
return { found and 1 or 0, now_us }
`

const releasePermitsLua = `mark_key = KEYS[8]
if replid_changed(ARGV[7]) then return { 'history' } end
local identity, min_hold, fence_ttl = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3])
local force = ARGV[4] == '1'
local keys = keys_at(1, 7)
local REVOCATION_MARGIN_MS = 60000
local MAX_REVOKED_BYTES = 3100
local function revoke(lock, name)
local last, revoked = read_fence(lock)
local until_ms = (redis.call('ZSCORE', keys.holders, name) or now) + REVOCATION_MARGIN_MS
local lease = find_lease(lock, name)
remove_holders(lock, { name })
if last == 0 or not lease then return end
revoked = revoked .. string.format('!%.0f:%.0f', lease.fence, until_ms)
revoked = string.match(string.sub(revoked, -MAX_REVOKED_BYTES), '!.*')
redis.pcall('SET', keys.fence, string.format('%.0f', last + 1) .. revoked, 'KEEPTTL')
end
local function clear_own_cooldowns(lock)
local name, cleared = find_lease(lock, identity) and identity or '~' .. identity, false
while redis.call('HEXISTS', keys.leases, name) == 1 do
revoke(lock, name)
name, cleared = '~' .. name, true
end
return cleared
end
local function clear_all_cooldowns(lock, fence)
local cleared = false
for _, name in ipairs(redis.call('ZRANGE', keys.holders, 0, -1)) do
local lease = find_lease(lock, name)
local in_cooldown = lease.expires_at <= now or string.sub(name, 1, 1) == '~'
if in_cooldown and (fence == 0 or fence == lease.fence) then
revoke(lock, name)
cleared = true
end
end
return cleared
end
sweep(keys)
local head = redis.call('ZRANGE', keys.queue, 0, 0)[1]
local found = dequeue(keys, identity)
local lock = load_lock(keys, ARGV[5])
if not lock then return { found and 1 or 0, now_us } end
local lease, in_cooldown = find_lease(lock, identity), false
if lease and lease.expires_at > now then
found = true
local cooldown_ms = force and 0 or lease.granted_at + min_hold - now
in_cooldown = cooldown_ms > 0
if in_cooldown then
lease.expires_at = 0
redis.call('ZADD', keys.holders, now + cooldown_ms, identity)
redis.call('HSET', keys.leases, identity, format_lease(lease))
lock.changed = true
elseif force then
revoke(lock, identity)
else
remove_holders(lock, { identity })
end
end
if ARGV[7] and not lease then
local permits, capacity = tonumber(ARGV[8]), tonumber(string.match(ARGV[5], '%d+$'))
found = resolve_lost_lease(lock, identity, permits == capacity) or found
end
if force then
local cleared = identity == '' and clear_all_cooldowns(lock, tonumber(ARGV[6]))
or identity ~= '' and clear_own_cooldowns(lock)
found = found or cleared
end
admit(lock, fence_ttl)
save_lock(lock)
if lock.head and (head == identity or in_cooldown or paused_until > 0) then wake_head(keys) end
return { found and 1 or 0, now_us }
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

const renewAllLua = `local function renew_all(key_count, arg_count, renew)
if #KEYS % key_count == 1 then mark_key = KEYS[#KEYS] end
local reply = { now_us }
for i = 1, #KEYS / key_count do
local offset = arg_count * (i - 1) + 3
local ok, status = pcall(renew, offset, keys_at(i, key_count))
if not ok then
local message = type(status) == 'table' and status.err or tostring(status)
for _, code in ipairs({ 'READONLY', 'MISCONF', 'NOREPLICAS', 'MASTERDOWN', 'NOPERM' }) do
if string.find(message, code, 1, true) then error(status) end
end
status = { 'unknown', message }
end
reply[i + 1] = status
end
return reply
end
`

/** Acquires permits, or queues for them. */
export const acquirePermits: Script = {
  name: 'acquire-permits',
  sha1: '06030e0ce58490d60ae7da7685a648fb74d22fc8',
  keys: ['lock', 'fence', 'queue', 'alive', 'entries', 'holders', 'leases', 'mark'],
  args: ['identity', 'ttl_ms', 'grant_ttl_ms', 'wait_ttl_ms', 'lock_delay_ms', 'min_hold_ms', 'fence_ttl_ms', 'not_after_ms', 'wait', 'ticket', 'channel', 'owner_info', 'min_fence', 'shape', 'permits', 'recovery'],
  source: `${nowLua}${clockMarkLua}${issueFenceLua}${replicationLua}${recoveryLua}${queueLua}${permitsLua}${reclaimPermitsLua}${acquirePermitsLua}`,
}

/** Acquires a mutex, or queues for it. */
export const acquire: Script = {
  name: 'acquire',
  sha1: '347e5e3640b546c09aff5aaf3ee71e16a2ab1610',
  keys: ['lock', 'fence', 'queue', 'alive', 'entries', 'mark'],
  args: ['identity', 'not_after_ms', 'ttl_ms', 'key_ttl_ms', 'fence_ttl_ms', 'delay_and_owner', 'wait_options', 'min_fence', 'min_hold_ms', 'recovery'],
  source: `${nowLua}${advanceMarkLua}${freeMutexLua}${acquireLua}${clockMarkLua}${issueFenceLua}${replicationLua}${recoveryLua}${queueLua}${mutexLua}${acquireLua2}`,
}

/** Runs several acquires and releases in order, each as its own script would. */
export const batch: Script = {
  name: 'batch',
  sha1: '698134bfdafbd07896584323afedf24f28471410',
  keys: ['keys...'],
  args: ['plan', 'rest...'],
  source: `local probe = redis.pcall('ZADD', KEYS[3], 'XX', '0', '')
if type(probe) == 'table' and not string.find(probe.err, 'WRONGTYPE', 1, true) then return probe end
local scripts = {}
scripts['acquire'] = function(KEYS, ARGV)
${nowLua}${advanceMarkLua}${freeMutexLua}${acquireLua}${clockMarkLua}${issueFenceLua}${replicationLua}${recoveryLua}${queueLua}${mutexLua}${acquireLua2}end
scripts['release'] = function(KEYS, ARGV)
${releaseLua}${advanceMarkLua}${releaseLua2}${nowLua}${clockMarkLua}${issueFenceLua}${replicationLua}${recoveryLua}${queueLua}${mutexLua}${releaseLua3}end
scripts['acquire-permits'] = function(KEYS, ARGV)
${nowLua}${clockMarkLua}${issueFenceLua}${replicationLua}${recoveryLua}${queueLua}${permitsLua}${reclaimPermitsLua}${acquirePermitsLua}end
scripts['release-permits'] = function(KEYS, ARGV)
${nowLua}${clockMarkLua}${issueFenceLua}${replicationLua}${recoveryLua}${queueLua}${permitsLua}${reclaimPermitsLua}${releasePermitsLua}end
${advanceMarkLua}${freeMutexLua}local KEYS, ARGV, pcall, byte = KEYS, ARGV, pcall, string.byte
local plan = ARGV[1]
local templates, code, at = {}, byte('0'), #plan + 2
while ARGV[at] do
local name, args, count = ARGV[at], { '' }, tonumber(ARGV[at + 2])
for i = 2, count do args[i] = ARGV[at + 1 + i] end
templates[code] = {
script = scripts[name], key_count = tonumber(ARGV[at + 1]), args = args,
acquires = name == 'acquire' and (args[8] or '0') == '0',
}
code, at = code + 1, at + 2 + count
end
local key_total = 0
for i = 1, #plan do key_total = key_total + templates[byte(plan, i)].key_count end
local mark_key = KEYS[key_total + 1]
local now_us, now_text, granted_at, is_covered
local function can_share_token(args)
if not now_us then
local time = redis.call('TIME')
now_us = time[1] * 1000000 + time[2]
now_text = time[1] .. string.sub('00000' .. time[2], -6)
granted_at = string.sub(now_text, 1, -4)
is_covered = not mark_key or advance_mark(mark_key, now_text)
end
local is_late = tonumber(granted_at) > tonumber(args[2])
return is_covered and not is_late and is_plain_claim(args) or false
end
local keys, replies, base = {}, {}, 0
local function run(i, template)
local args, lock_key = template.args, KEYS[base + 1]
args[1] = ARGV[i + 1]
if template.acquires and redis.call('EXISTS', lock_key, KEYS[base + 3]) == 0 then
if template.shares_token == nil then template.shares_token = can_share_token(args) end
local granted = template.shares_token
and grant_free(lock_key, KEYS[base + 2], args, now_text, granted_at)
if granted then return granted == true and now_us or granted end
end
local key_count = template.key_count
for k = 1, key_count do keys[k] = KEYS[base + k] end
keys[key_count + 1] = mark_key
return template.script(keys, args)
end
local function as_error(failure, raised)
return { 'error', type(failure) == 'table' and failure.err or tostring(failure), raised }
end
for i = 1, #plan do
local template = templates[byte(plan, i)]
local ok, reply = pcall(run, i, template)
if not ok then
reply = as_error(reply, 1)
elseif type(reply) == 'table' and reply.err then
reply = as_error(reply, 0)
end
replies[i] = reply
base = base + template.key_count
end
return replies
`,
}

/** Checks that scripts can read the IDs by which handshake.lua detects data loss. */
export const detectsLoss: Script = {
  name: 'detects-loss',
  sha1: '8e6da6c015a17ffe9d8a3160dcda9107c9c319ae',
  keys: [],
  args: [],
  source: `${replicationLua}local server = read_replication() and redis.pcall('INFO', 'server')
return type(server) == 'string' and string.find(server, 'run_id:%x') and 1 or 0
`,
}

/** Registers a quorum's node list and returns the other lists in use, oldest first. */
export const enlist: Script = {
  name: 'enlist',
  sha1: '9edbc9cac1cac4354366713646f70e89e6f8f582',
  keys: ['lists', 'users'],
  args: ['list', 'user', 'node', 'ttl_ms', 'limit'],
  source: `${nowLua}local lists, users = KEYS[1], KEYS[2]
local list, ttl, limit = ARGV[1], tonumber(ARGV[4]), tonumber(ARGV[5])
local DAY = 86400000
local node = redis.call('ZRANGEBYSCORE', lists, '+inf', '+inf')[1]
if not node then
node = ARGV[3] .. ' ' .. now
redis.call('ZADD', lists, '+inf', node)
end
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
`,
}

/** Prefix for a user's script that fails it if the fencing token is stale. */
export const fenceGuard: Script = {
  name: 'fence-guard',
  sha1: '39b9a5ba99f9f05e2b13b36bc442c8af055f228b',
  keys: ['marker', 'others...'],
  args: ['fence', 'marker_ttl_ms', 'others...'],
  source: `${checkFenceLua}if later then
return redis.error_reply('STALEFENCE ' .. ARGV[1] .. ' is older than ' .. later)
end
`,
}

/** Writes a value unless the fencing token is stale. */
export const fencedSet: Script = {
  name: 'fenced-set',
  sha1: '231482c4b0f63ef8553a783c3c585bb85192024e',
  keys: ['marker', 'value'],
  args: ['fence', 'marker_ttl_ms', 'value', 'expire_ms'],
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

/** Starts a recovery pause unless the server has already served Holdfast under its current identity. */
export const handshake: Script = {
  name: 'handshake',
  sha1: 'a50b0d198ee11198df4a2858d1da0b2f87d5c251',
  keys: ['record'],
  args: ['known_replid', 'known_run_id', 'known_start_ms', 'known_until_ms', 'silence_ms', 'demoted_replid', 'demoted_offset', 'pause_ms', 'record_ttl_ms', 'end_pause', 'grace_ms', 'max_pause_ms'],
  source: `${nowLua}${replicationLua}local ANNOUNCEMENT_PERIOD_MS = 300000
local function exchange_ttls(record, pause)
local function number(field) return tonumber(record[field]) or 0 end
local current, previous, turn = number('life'), number('life_before'), number('turn')
local longest = math.max(current, previous)
if now >= turn + ANNOUNCEMENT_PERIOD_MS + longest then current, longest = 0, 0 end
if now >= turn then
current, previous, turn = 0, current, now + ANNOUNCEMENT_PERIOD_MS + current
end
record.life, record.life_before, record.turn = math.max(current, pause), previous, turn
return math.max(longest, pause)
end
local function was_started_by_earlier_version(record, run_id, has_switched)
if record.checked then return record.checked ~= run_id end
return has_switched
end
local known_replid, known_run_id, demoted_replid = ARGV[1], ARGV[2], ARGV[6]
local pause, record_ttl = tonumber(ARGV[8]), ARGV[9]
local replid, previous_replid, promotion_offset, replication = read_replication()
local server = replid and redis.pcall('INFO', 'server')
local run_id = type(server) == 'string' and string.match(server, 'run_id:(%x+)')
if not run_id then return { now_us, '', '', 0, 0, 0, 0 } end
local FIELDS = {
'history', 'run', 'blind', 'until', 'before', 'blind_before', 'before_until', 'whole', 'ended',
'life', 'life_before', 'turn', 'seen', 'checked',
}
local record = {}
for i, value in ipairs(redis.call('HMGET', KEYS[1], unpack(FIELDS))) do
record[FIELDS[i]] = value or nil
end
local function is_same_identity(other_replid, other_run_id)
return other_replid == replid or other_run_id == run_id and not previous_replid
end
local earlier_ttl = exchange_ttls(record, pause)
local start = math.min(tonumber(record.blind) or 0, now)
local paused_until = math.min(tonumber(record['until']) or 0, now + earlier_ttl)
if is_same_identity(record.history, record.run) then
local has_switched = known_replid ~= '' and not is_same_identity(known_replid, known_run_id)
local is_cleared = record.ended == replid or previous_replid and record.whole == previous_replid
if not is_cleared and was_started_by_earlier_version(record, run_id, has_switched) then
start = now
elseif has_switched and record.ended ~= replid and record.whole ~= known_replid then
start = math.max(start, now - tonumber(ARGV[5]))
end
elseif known_replid == replid then
start, paused_until = tonumber(ARGV[3]), tonumber(ARGV[4])
record.before = ''
else
record.before, record.whole = record.history, ''
record.blind_before, record.before_until = start, paused_until
start, paused_until = now, now + earlier_ttl
end
if demoted_replid == record.before and demoted_replid == previous_replid
and tonumber(ARGV[7]) <= promotion_offset
then
start, paused_until = tonumber(record.blind_before) or 0, tonumber(record.before_until) or 0
record.before, record.whole = '', demoted_replid
end
if ARGV[10] == '1' then start, paused_until, record.before, record.ended = 0, 0, '', replid end
paused_until = math.max(paused_until, start + pause)
if paused_until > now then
paused_until = math.max(paused_until, math.min(now + ARGV[11], start + ARGV[12]))
end
record.history, record.run, record.blind, record['until'] = replid, run_id, start, paused_until
record.seen, record.checked = now, run_id
local values = {}
for _, field in ipairs(FIELDS) do
local value = record[field] or ''
values[#values + 1] = field
values[#values + 1] = type(value) == 'number' and string.format('%.0f', value) or value
end
redis.call('PEXPIRE', KEYS[1], record_ttl)
redis.call('HSET', KEYS[1], unpack(values))
redis.call('PEXPIRE', KEYS[1], record_ttl)
local _, replicas = string.gsub(replication, 'state=online,offset=', '')
return { now_us, replid, run_id, start, paused_until > now and paused_until or 0,
string.match(replication, 'master_repl_offset:(%d+)') or 0, replicas }
`,
}

/** Reads the state of a lock of any kind without changing it. */
export const inspect: Script = {
  name: 'inspect',
  sha1: '095542bf2ead992232f2c48705116a483e5410c4',
  keys: ['lock', 'fence', 'queue', 'alive', 'entries', 'holders', 'leases'],
  args: ['max_waiters'],
  source: `${nowLua}${clockMarkLua}${issueFenceLua}${replicationLua}${recoveryLua}${queueLua}${mutexLua}${permitsLua}local keys, max_waiters = keys_at(1, 7), tonumber(ARGV[1])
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
`,
}

/** Tries every command that the lock scripts use, on a temporary key. */
export const permissions: Script = {
  name: 'permissions',
  sha1: '11755dc6229c33e03bf87be64ab23fc8ea076ae1',
  keys: ['lock', 'fence', 'queue', 'alive', 'entries', 'holders', 'leases'],
  args: ['channel'],
  source: `local key = KEYS[1]
local failures = {}
local function try(command, ...)
local reply = redis.pcall(command, ...)
if type(reply) ~= 'table' or not reply.err then return true end
local message = string.lower(reply.err)
local denied = string.find(message, 'permission', 1, true)
or string.find(message, "the user .* can't")
if denied or string.find(message, 'unknown', 1, true) then
failures[#failures + 1] = command
failures[#failures + 1] = reply.err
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
if string.find(ARGV[1], '{', 1, true) and redis.REDIS_VERSION_NUM then
try('SPUBLISH', ARGV[1], '')
else
try('PUBLISH', ARGV[1], '')
end
try('DEL', key)
return failures
`,
}

/** Reads a record and the server's time. */
export const readRecord: Script = {
  name: 'read-record',
  sha1: '37d53715144214ff01f82e1bba56c34778221883',
  keys: ['lock', 'record'],
  args: [],
  source: `${nowLua}local probe = redis.pcall('HDEL', KEYS[2], '')
if type(probe) == 'table' and string.find(probe.err, 'READONLY', 1, true) then return probe end
return { now, redis.call('HGET', KEYS[2], 'value') or nil }
`,
}

/** Releases permits or leaves the queue, and grants to the next waiters. */
export const releasePermits: Script = {
  name: 'release-permits',
  sha1: '5b5621df77cb768d0d607a3c577526b6f1282f3c',
  keys: ['lock', 'fence', 'queue', 'alive', 'entries', 'holders', 'leases', 'mark'],
  args: ['identity', 'min_hold_ms', 'fence_ttl_ms', 'force', 'shape', 'fence', 'recovery', 'permits'],
  source: `${nowLua}${clockMarkLua}${issueFenceLua}${replicationLua}${recoveryLua}${queueLua}${permitsLua}${reclaimPermitsLua}${releasePermitsLua}`,
}

/** Releases a mutex or leaves its queue, and grants to the next waiter. */
export const release: Script = {
  name: 'release',
  sha1: '3236c8f82d4c5ab2f0582d3c40921040b4e237d5',
  keys: ['lock', 'fence', 'queue', 'alive', 'entries', 'mark'],
  args: ['identity', 'fence_ttl_ms', 'force', 'min_hold_ms', 'lock_delay_ms', 'fence', 'recovery'],
  source: `${releaseLua}${advanceMarkLua}${releaseLua2}${nowLua}${clockMarkLua}${issueFenceLua}${replicationLua}${recoveryLua}${queueLua}${mutexLua}${releaseLua3}`,
}

/** Renews a batch of holders and waiters of permit-based locks, and returns their statuses. */
export const renewPermits: Script = {
  name: 'renew-permits',
  sha1: '961b19d01377c6d4d6313ff037ec25e8bc03f0d9',
  keys: ['lock', 'fence', 'queue', 'alive', 'entries', 'holders', 'leases...'],
  args: ['fence_ttl_ms', 'channel', 'identity', 'ttl_ms', 'wait_ttl_ms', 'fence', 'shape...'],
  source: `${nowLua}${clockMarkLua}${issueFenceLua}${replicationLua}${recoveryLua}${queueLua}${permitsLua}local fence_ttl = tonumber(ARGV[1])
local function renew_entry(lock, identity, ttl, wait_ttl, fence)
local keys = lock.keys
local lease = find_lease(lock, identity)
if lease and lease.expires_at > now then
local remaining = extend(lock, identity, lease, ttl, fence_ttl, fence)
admit(lock, fence_ttl)
return { 'held', lease.fence, remaining }
end
local is_queued = redis.call('ZSCORE', keys.queue, identity)
if is_queued then
keep_alive(keys, identity, wait_ttl)
update_channel(keys, identity, ARGV[2])
local granted = admit(lock, fence_ttl, identity, ttl)
if granted then return { 'held', granted, ttl } end
else
dequeue(keys, identity)
admit(lock, fence_ttl)
end
local ahead, ticket = rank(keys, identity)
if not ahead then return { 'absent' } end
local entry = paused_until > 0 and parse_entry(redis.call('HGET', keys.entries, identity))
local pause = pause_ms(entry and lock.taken + entry.permits <= entry.capacity)
return { 'waiting', ahead, ahead == 0 and next_poll_ms(lock) or IDLE_POLL_MS, ticket, pause }
end
local function renew(base, keys)
local identity, ttl, wait_ttl = ARGV[base], tonumber(ARGV[base + 1]), tonumber(ARGV[base + 2])
local lock = load_lock(keys, ARGV[base + 4])
if not lock then
dequeue(keys, identity)
return { 'absent' }
end
local status = renew_entry(lock, identity, ttl, wait_ttl, tonumber(ARGV[base + 3]))
save_lock(lock)
return status
end
${renewAllLua}if replid_changed(ARGV[math.floor(#KEYS / 7) * 5 + 3]) then return { 'history' } end
return renew_all(7, 5, renew)
`,
}

/** Renews a batch of mutex holders and waiters, and returns their statuses. */
export const renew: Script = {
  name: 'renew',
  sha1: 'be0c3ba4a3f33f20bf6f6e011181046dea21f9fb',
  keys: ['lock', 'fence', 'queue', 'alive', 'entries...'],
  args: ['fence_ttl_ms', 'channel', 'identity', 'ttl_ms', 'wait_ttl_ms', 'lock_delay_ms', 'min_hold_ms', 'fence...'],
  source: `${nowLua}${clockMarkLua}${issueFenceLua}${replicationLua}${recoveryLua}${queueLua}${mutexLua}local fence_ttl = tonumber(ARGV[1])
local function raise_fence(keys, grant, fence)
if fence <= grant.fence then return grant.fence end
local suffix = string.match(redis.call('GET', keys.fence), '^%d+( .*)$')
local ttl = retain_fence(fence, math.max(fence_ttl, redis.call('PTTL', keys.fence)))
redis.call('SET', keys.fence, string.format('%.0f', fence) .. suffix, 'PX', ttl)
return fence
end
local function renew(base, keys)
local identity, ttl, wait_ttl = ARGV[base], tonumber(ARGV[base + 1]), tonumber(ARGV[base + 2])
local delay, min_hold = tonumber(ARGV[base + 3]), tonumber(ARGV[base + 4])
local holder, grant = read_lock(keys)
if type(holder) == 'table' then return { 'absent' } end
if holder == identity then
if not grant then
local fence, failure = issue_fence(keys.fence, identity, ttl, delay, min_hold, '', fence_ttl)
if not fence then return { 'unknown', failure.err } end
grant = read_grant(keys.fence)
end
local remaining = extend(keys, fence_ttl, grant, ttl, delay, min_hold)
return { 'held', raise_fence(keys, grant, tonumber(ARGV[base + 5])), remaining }
end
sweep(keys)
if not redis.call('ZSCORE', keys.alive, identity) then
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
${renewAllLua}if replid_changed(ARGV[math.floor(#KEYS / 5) * 6 + 3]) then return { 'history' } end
return renew_all(5, 6, renew)
`,
}

/** Acquires free mutexes and releases mutexes without waiters, for a batch of distinct locks. */
export const uncontended: Script = {
  name: 'uncontended',
  sha1: 'ca344c4db067ab9e00a2d74149e4a03bdc274c05',
  keys: ['keys...'],
  args: ['acquire_count', 'not_after_ms', 'release_count', 'key_ttl_ms', 'fence_ttl_ms', 'delay_and_owner', 'identities...'],
  source: `${advanceMarkLua}${freeMutexLua}local KEYS, ARGV, call = KEYS, ARGV, redis.call
local acquires, releases = tonumber(ARGV[1]), tonumber(ARGV[3])
local last_queue = 2 * (acquires + releases)
local now_us, acquired, released = 0, 0, 0
local function is_uncontended()
if call('EXISTS', unpack(KEYS, releases + 1, last_queue)) > 0 then return false end
for i = 1, releases do
if call('GET', KEYS[i]) ~= ARGV[6 + acquires + i] then return false end
end
return true
end
local function acquire_all()
local time = call('TIME')
now_us = time[1] * 1000000 + time[2]
local fence = time[1] .. string.sub('00000' .. time[2], -6)
local granted_at, mark_key = string.sub(fence, 1, -4), KEYS[last_queue + acquires + 1]
if tonumber(granted_at) > tonumber(ARGV[2]) then return end
if mark_key and not advance_mark(mark_key, fence) then return end
for i = 1, acquires do
ARGV[1] = ARGV[6 + i]
local lock_key, fence_key = KEYS[releases + i], KEYS[last_queue + i]
if grant_free(lock_key, fence_key, ARGV, fence, granted_at) ~= true then return end
acquired = i
end
end
pcall(function()
if not is_uncontended() then return end
if acquires > 0 then acquire_all() end
if releases > 0 then released = call('DEL', unpack(KEYS, 1, releases)) end
end)
return { now_us, acquired, released }
`,
}

/** Replaces a record if the caller holds the mutex. */
export const writeRecord: Script = {
  name: 'write-record',
  sha1: '4b0b987614111cbb70971998b8e116b5e8347806',
  keys: ['lock', 'fence', 'record'],
  args: ['identity', 'sequence', 'keep_ms', 'report_replid', 'value'],
  source: `${nowLua}${clockMarkLua}${issueFenceLua}${replicationLua}${recoveryLua}${queueLua}${mutexLua}local record, identity, sequence = KEYS[3], ARGV[1], ARGV[2]
redis.call('HDEL', record, '')
local stored = redis.call('HMGET', record, 'identity', 'sequence')
if stored[1] == identity and tonumber(stored[2]) >= tonumber(sequence) then
redis.call('HSET', record, 'identity', identity)
elseif read_lock({ lock = KEYS[1], fence = KEYS[2] }) == identity then
redis.call('HSET', record, 'identity', identity, 'sequence', sequence, 'value', ARGV[5])
redis.call('PEXPIRE', record, ARGV[3])
else
return { 'absent' }
end
return { 'held', ARGV[4] == '1' and read_replication() or '' }
`,
}
