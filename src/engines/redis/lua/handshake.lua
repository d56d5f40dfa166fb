-- Detects whether the server may have lost valid leases, and if so starts a recovery pause.
-- KEYS: record
-- ARGV: known_replid, known_run_id, known_ttl_ms, remaining_ms, ttl_ms, demoted_replid,
--   demoted_offset, record_ttl_ms
--
--   known_*       IDs and longest lease TTL from the caller's last handshake, or empty and 0
--   remaining_ms  time until all leases granted before the caller's last contact have expired
--   ttl_ms        the longest lease that the caller is about to request
--   demoted_*     replication ID and final offset of a former primary, if the caller saw it demoted
--
-- Returns: now us, replication ID (empty if unavailable), run ID, paused until in ms (or 0), the
-- longest TTL usable without another handshake, and the longest TTL that any valid lease may have.
--
-- Fields of the record:
--   history, run          replication ID and run ID at the last handshake
--   until                 end of the recovery pause
--   before, before_until  the previous replication ID, and the end of its pause
--   whole                 a previous replication ID from which no write was lost
--   life, life_before     the longest TTL announced in the current and the previous period
--   turn                  end of the current period
-- @include now
-- @include replication

local known_replid, known_run_id, known_ttl, remaining =
  ARGV[1], ARGV[2], tonumber(ARGV[3]), tonumber(ARGV[4])
local ttl, record_ttl = tonumber(ARGV[5]), tonumber(ARGV[8])
local replid, previous_replid, promotion_offset = read_replication()
local server = replid and redis.pcall('INFO', 'server')
local run_id = type(server) == 'string' and string.match(server, 'run_id:(%x+)')
if not run_id then return { now_us, '', '', 0, ttl, ttl } end

local FIELDS = {
  'history', 'run', 'until', 'before', 'before_until', 'whole', 'life', 'life_before', 'turn',
}
local record = {}
for i, value in ipairs(redis.call('HMGET', KEYS[1], unpack(FIELDS))) do
  record[FIELDS[i]] = value or nil
end
local function number(field) return tonumber(record[field] or 0) end

-- If the record was lost, use the TTL that the caller remembers.
if not record.history then record.life = known_ttl end
local max_ttl = math.max(ttl, number('life'), number('life_before'))
-- Cap the pause, which would otherwise grow if the clock went backwards.
local paused_until = math.min(number('until'), now + math.max(max_ttl, remaining))

-- A primary also changes its replication ID, without data loss, when its first replica connects or
-- its backlog expires. Unlike a promoted replica, it then reports no previous ID.
local function is_continuous(other_replid, other_run_id)
  return other_replid == replid or other_run_id == run_id and not previous_replid
end

local last_replid, last_run_id = record.history or known_replid, record.run or known_run_id
if last_replid ~= '' and not is_continuous(last_replid, last_run_id) then
  record.before, record.before_until, record.whole =
    last_replid, record.history and paused_until or 0, ''
  paused_until = now + max_ttl
end
-- The old primary may have kept running and granted longer leases than this record shows.
if remaining > 0 and known_replid ~= record.whole
  and not is_continuous(known_replid, known_run_id)
then
  paused_until = math.max(paused_until, now + remaining)
  record.life = math.max(number('life'), known_ttl)
end
-- Planned switchover: this server has every write of the old primary, so no lease was lost.
local demoted_replid = ARGV[6]
if demoted_replid ~= '' and demoted_replid == record.before and demoted_replid == previous_replid
  and tonumber(ARGV[7]) <= promotion_offset
then
  paused_until, record.before, record.whole = number('before_until'), '', demoted_replid
end

-- Rotate the periods, so that a TTL that is no longer announced is eventually forgotten.
local rotate_at = number('turn')
if now >= rotate_at then
  record.life_before, record.life, rotate_at = number('life'), 0, math.huge
end
record.life = math.max(number('life'), ttl)
max_ttl = math.max(record.life, number('life_before'))
record_ttl = record_ttl + max_ttl
-- The period outlasts every lease announced now. If the clock went backwards, cap it instead of
-- rotating early, which could drop the TTL of a long lease that is still valid.
record.turn = math.min(rotate_at, now + record_ttl)
record.history, record.run, record['until'] = replid, run_id, paused_until

local values = {}
for _, field in ipairs(FIELDS) do
  local value = record[field] or ''
  values[#values + 1] = field
  values[#values + 1] = type(value) == 'number' and string.format('%.0f', value) or value
end
-- This write also makes the handshake fail on a replica. Ignore OOM so that holders can release.
local reply = redis.pcall('HSET', KEYS[1], unpack(values))
if type(reply) == 'table' and reply.err and not string.find(reply.err, 'OOM', 1, true) then
  return reply
end
redis.call('PEXPIRE', KEYS[1], record_ttl)
return { now_us, replid, run_id, paused_until > now and paused_until or 0, record.life, max_ttl }
