-- Tells the server's time, and whether leases may stand that it has lost: then it is paused, and
-- nobody may be granted a lock until they are over.
-- KEYS: record
-- ARGV: known, known_run, known_life_ms, left_ms, life_ms, ended, ended_at, keep_ms
-- known is the history that the caller knew here, in that run of the server, or empty; leases then
-- lived for known_life_ms at most, and those granted until it heard of the server last are over in
-- left_ms. Those that it asks for live for life_ms. A server that has become a replica told that
-- the history `ended` had its last write at the offset ended_at.
-- Returns now us; the server's history, empty where it does not tell; its run; until when it is
-- paused, in ms, or 0; for how long leases may live before the server has to be told; and for how
-- long the longest lives that may stand, told since or not.
-- @include now
-- @include replication

local known, known_run, known_life, left = ARGV[1], ARGV[2], tonumber(ARGV[3]), tonumber(ARGV[4])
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

-- Of a record that is gone the caller remembers how long leases live.
if not record.history then record.life = known_life end
local longest = math.max(life, number('life'), number('life_before'))
-- Where the clock was set back, the pause would seem to last until it comes there again.
local paused = math.min(number('until'), now + math.max(longest, left))

-- A primary gives its history another name when its first replica comes, or its last one has been
-- gone for long. A promoted one would name the history before.
local function is_same(other, other_run)
  return other == history or other_run == run and not before
end

local from, from_run = record.history or known, record.run or known_run
if from ~= '' and not is_same(from, from_run) then
  record.before, record.before_until, record.whole = from, record.history and paused or 0, ''
  paused = now + longest
end
-- The server of before may have gone on for a while, and granted longer leases than are known here.
if left > 0 and known ~= record.whole and not is_same(known, known_run) then
  paused = math.max(paused, now + left)
  record.life = math.max(number('life'), known_life)
end
-- Every write of the history before is here, so no lease was lost: a planned switch.
local ended = ARGV[6]
if ended ~= '' and ended == record.before and ended == before and tonumber(ARGV[7]) <= taken_over_at
then
  paused, record.before, record.whole = number('before_until'), '', ended
end

-- The longest life is forgotten when it was not told again for a while.
local turn = number('turn')
if now >= turn then
  record.life_before, record.life, turn = number('life'), 0, math.huge
end
record.life = math.max(number('life'), life)
longest = math.max(record.life, number('life_before'))
keep = keep + longest
-- By then every lease is over that is told of now. Where the clock was set back it seems later; to
-- forget at once would let others in beside a long lease.
record.turn = math.min(turn, now + keep)
record.history, record.run, record['until'] = history, run, paused

local values = {}
for _, field in ipairs(FIELDS) do
  local value = record[field] or ''
  values[#values + 1] = field
  values[#values + 1] = type(value) == 'number' and string.format('%.0f', value) or value
end
-- Also what a replica refuses, so that nobody is greeted by one. Where memory is full, a holder
-- that wants to give its lock back goes on without the record.
local done = redis.pcall('HSET', KEYS[1], unpack(values))
if type(done) == 'table' and done.err and not string.find(done.err, 'OOM', 1, true) then return done end
redis.call('PEXPIRE', KEYS[1], keep)
return { now_us, history, run, paused > now and paused or 0, record.life, longest }
