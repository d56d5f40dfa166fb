-- Detects whether the server may have lost valid leases, and if so starts a recovery pause.
-- KEYS: record
-- ARGV: known_replid, known_run_id, known_ttl_ms, remaining_ms, ttl_ms, demoted_replid,
--   demoted_offset, period_ms, blind_pause_ms, max_pause_ms, end_pause
--
--   known_*       IDs and longest lease TTL from the caller's last handshake, or empty and 0
--   remaining_ms  time until all leases granted before the caller's last contact have expired
--   ttl_ms        the longest short span that the caller was granted since its last handshake
--   demoted_*     replication ID and final offset of a former primary, if the caller saw it demoted
--   end_pause     1 to end the recovery pause
--
-- Returns: now us, replication ID (empty if unavailable), run ID, paused until in ms (or 0), the
-- longest TTL usable without another handshake, the longest TTL that any valid lease may have,
-- `blind` (or 0), the replication offset, and the number of online replicas.
--
-- Fields of the record:
--   history, run          replication ID and run ID at the last handshake
--   until                 end of the recovery pause
--   before, before_until  the previous replication ID, and the end of its pause
--   whole                 a previous replication ID from which no write was lost
--   life, life_before     the longest TTL announced in the current and the previous period
--   turn                  end of the current period
-- Earlier versions share those fields, also for TTLs above max_pause_ms, and ignore these:
--   seen                  time of the last handshake
--   blind, blind_before   time of a loss of leases whose TTLs are unknown, and its previous value
--   ended                 the replication ID whose pause an operator ended
-- @include now
-- @include replication

local known_replid, known_run_id, known_ttl, remaining =
  ARGV[1], ARGV[2], tonumber(ARGV[3]), tonumber(ARGV[4])
local ttl, period = tonumber(ARGV[5]), tonumber(ARGV[8])
local blind_pause, max_pause = tonumber(ARGV[9]), tonumber(ARGV[10])
local replid, previous_replid, promotion_offset, replication = read_replication()
local server = replid and redis.pcall('INFO', 'server')
local run_id = type(server) == 'string' and string.match(server, 'run_id:(%x+)')
if not run_id then return { now_us, '', '', 0, 0, 0, 0, 0, 0 } end

-- 35 days. A promoted server without a record must pause, so the record outlasts idle periods.
local RECORD_TTL = 3024000000
local FIELDS = {
  'history', 'run', 'until', 'before', 'before_until', 'whole', 'life', 'life_before', 'turn',
  'seen', 'blind', 'blind_before', 'ended',
}
local record = {}
for i, value in ipairs(redis.call('HMGET', KEYS[1], unpack(FIELDS))) do
  record[FIELDS[i]] = value or nil
end
local function number(field) return tonumber(record[field] or 0) or 0 end

-- Whether the record shows which TTLs are in use. If not, use the one that the caller remembers.
local recorded_ttl = math.max(number('life'), number('life_before'))
local is_informed = recorded_ttl > 0 and now < number('turn') + period + recorded_ttl
if not is_informed then record.life, record.life_before = remaining > 0 and known_ttl or 0, 0 end
local max_ttl = math.max(ttl, number('life'), number('life_before'))
-- Cap the pause, which would otherwise grow if the clock went backwards.
local paused_until = math.min(number('until'), now + math.max(max_ttl, remaining))

-- A primary also changes its replication ID, without data loss, when its first replica connects or
-- its backlog expires. Unlike a promoted replica, it then reports no previous ID.
local function is_continuous(other_replid, other_run_id)
  return other_replid == replid or other_run_id == run_id and not previous_replid
end

-- A restart from a snapshot also restores a previous ID. Since Redis 7.0, statistics show if the
-- server has neither replicated nor changed its role. A Cluster node can do that without a command.
local function may_be_promoted()
  if not previous_replid then return false end
  local stats = redis.pcall('INFO', 'stats', 'commandstats', 'cluster')
  local function has(pattern) return type(stats) == 'string' and string.find(stats, pattern) end
  return has('cmdstat_replicaof') or has('cmdstat_slaveof')
    or not (has('total_net_repl_input_bytes:0%s') and has('cluster_enabled:0'))
end

-- The uptime is in whole seconds.
local uptime = string.match(server, 'uptime_in_seconds:(%d+)') or 0
local started_at = math.min(now, (time[1] - uptime + 1) * 1000)

-- A first start looks exactly like a restart that lost everything.
local blind = record.seen and math.min(number('blind'), now) or started_at
if not record.history or not is_continuous(record.history, record.run) then
  -- The latest time at which a lost lease can have been granted. Redis does not report the time of
  -- a promotion, so that counts from the first handshake after it.
  local lost_at = (number('seen') > started_at or may_be_promoted()) and now or started_at
  record.before, record.whole = record.history or known_replid, ''
  record.before_until, record.blind_before = paused_until, blind
  paused_until = math.max(paused_until, lost_at + max_ttl)
  if not is_informed then blind = lost_at end
end
-- The old primary may have kept running and granted longer leases than this record shows.
if remaining > 0 and known_replid ~= record.whole and record.ended ~= replid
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
  blind = number('blind_before')
end
if ARGV[11] == '1' then paused_until, blind, record.before, record.ended = 0, 0, '', replid end
if now >= blind + max_pause then blind = 0 end
paused_until = math.max(paused_until, blind + blind_pause)

-- Rotate the periods, so that a TTL that is no longer announced is eventually forgotten.
local rotate_at = number('turn')
if now >= rotate_at then
  record.life_before, record.life, rotate_at = number('life'), 0, math.huge
end
record.life = math.max(number('life'), ttl)
max_ttl = math.max(record.life, number('life_before'))
period = period + max_ttl
-- The period outlasts every lease announced now. If the clock went backwards, cap it instead of
-- rotating early, which could drop the TTL of a long lease that is still valid.
record.turn = math.min(rotate_at, now + period)
record.seen, record.blind = now, blind
record.history, record.run, record['until'] = replid, run_id, paused_until

local values = {}
for _, field in ipairs(FIELDS) do
  local value = record[field] or ''
  values[#values + 1] = field
  values[#values + 1] = type(value) == 'number' and string.format('%.0f', value) or value
end
-- Earlier versions rely on the key's expiry to forget a long TTL.
local record_ttl = string.format('%.0f', max_ttl > max_pause and period or RECORD_TTL)
-- Start with a write that needs no memory, which exempts the script from OOM errors. It also makes
-- the handshake fail on a replica.
redis.call('PEXPIRE', KEYS[1], record_ttl)
redis.call('HSET', KEYS[1], unpack(values))
redis.call('PEXPIRE', KEYS[1], record_ttl)
local _, replicas = string.gsub(replication, 'state=online,offset=', '')
return { now_us, replid, run_id, paused_until > now and paused_until or 0, record.life, max_ttl,
  blind, string.match(replication, 'master_repl_offset:(%d+)') or 0, replicas }
