-- Detects a restart or failover, and stores the recovery pause that follows it.
-- KEYS: record
-- ARGV: known_replid, known_run_id, known_start_ms, known_until_ms, silence_ms, demoted_replid,
--   demoted_offset, pause_ms, max_pause_ms, grace_ms, settle_ms, record_ttl_ms, is_strict,
--   is_remote, end_pause, is_optional, unstarted_ms
--
--   known_*     the result of the caller's last check with this address, or empty and 0
--   silence_ms  time since the caller's last reply from that server
--   demoted_*   replication ID and final offset of a former primary, if the caller saw it demoted
--   grace_ms    how much longer a running pause must last, because the caller is still reclaiming
--   settle_ms   how long a server that has just started makes new callers wait for earlier ones
--   is_strict   1 for afterFailover: 'wait', which pauses at the first use of any server
--   is_remote   1 if the caller has found that the server's address is not a loopback address
--   end_pause   1 to end the recovery pause
--   is_optional 1 if the caller keeps its connection to a replica, which READONLY would drop
--   unstarted_ms  if not 0, the script writes nothing, and returns the pause that a check would
--               start. A promotion then counts from at most this long after the last check.
--
-- Returns: now us, replication ID (empty if unavailable), run ID, start of the latest pause in ms
-- (or 0), its end (or 0 if it has passed), the replication offset, the number of online replicas,
-- the ms after which the caller must repeat the check (or 0), and 1 if is_remote would have
-- started a pause.
--
-- Fields of the record, which all versions share:
--   history, run                        replication ID and run ID at the last check
--   blind, until                        start and end of the latest pause
--   before, blind_before, before_until  the previous replication ID, and its pause
--   whole                               a previous replication ID from which no write was lost
--   ended                               the replication ID whose pause an operator ended
--   checked                             the run ID, once a pause has counted from a first use
--   settles                             the time until which new callers wait
-- @include now
-- @include replication

local known_replid, known_run_id, demoted_replid =
  ARGV.known_replid, ARGV.known_run_id, ARGV.demoted_replid
local pause, is_strict = tonumber(ARGV.pause_ms), ARGV.is_strict == '1'
local replid, previous_replid, promotion_offset, replication = read_replication()
local server = replid and redis.pcall('INFO', 'server')
local run_id = type(server) == 'string' and string.match(server, 'run_id:(%x+)')
local is_replica = run_id and string.find(replication, 'role:slave', 1, true)
local only_reads = ARGV.unstarted_ms ~= '0'
if only_reads and (is_replica or not run_id) then
  local stored = redis.call('HMGET', KEYS.record, 'blind', 'until')
  return { now_us, '', '', tonumber(stored[1]) or 0, tonumber(stored[2]) or 0, 0, 0, 0, 0 }
end
if not run_id then return { now_us, '', '', 0, 0, 0, 0, 0, 0 } end
-- With `replica-read-only no`, the writes below would succeed.
if is_replica then
  local code = ARGV.is_optional == '1' and 'ERR' or 'READONLY'
  return { err = code .. ' the server is a replica; connect to the primary' }
end

local FIELDS = {
  'history', 'run', 'blind', 'until', 'before', 'blind_before', 'before_until', 'whole', 'ended',
  'checked', 'settles',
}
local record = {}
for i, value in ipairs(redis.call('HMGET', KEYS.record, unpack(FIELDS))) do
  record[FIELDS[i]] = value or nil
end

-- A primary also changes its replication ID, without data loss, when its first replica connects or
-- its backlog expires. Unlike a promoted replica, it then reports no previous ID.
local function is_same_identity(other_replid, other_run_id)
  return other_replid == replid or other_run_id == run_id and not previous_replid
end

-- Whether an operator or a planned switchover has ruled out lost leases.
local function is_cleared()
  return record.ended == replid or previous_replid and record.whole == previous_replid
end

local function reports(section, pattern)
  local info = redis.pcall('INFO', section)
  return type(info) == 'string' and string.find(info, pattern) ~= nil
end

local has_switched = known_replid ~= '' and not is_same_identity(known_replid, known_run_id)
-- The latest time at which this server can have started. It counts its uptime in whole seconds.
local uptime = tonumber(string.match(server, 'uptime_in_seconds:(%d+)')) or 0
local up_since = now - math.max(0, uptime - 1) * 1000

-- These are capped, because the waits would otherwise grow if the clock went backwards.
local start = math.min(tonumber(record.blind) or 0, now)
local paused_until = math.min(tonumber(record['until']) or 0, now + pause)
local settles = math.min(tonumber(record.settles) or 0, now + ARGV.settle_ms)

if is_same_identity(record.history, record.run) then
  if is_strict and record.checked ~= run_id and not is_cleared() then
    start = now
  elseif has_switched and not only_reads and record.ended ~= replid
    and record.whole ~= known_replid
  then
    -- The first caller may have taken this server for a new one. Also, the old primary may have
    -- kept granting after this server's first check. A reader would find that at every call.
    start = math.max(start > 0 and start or up_since, now - ARGV.silence_ms)
  end
elseif known_replid == replid then
  -- The record moved with its Cluster slot or was deleted, and the caller has a copy.
  start, paused_until = tonumber(ARGV.known_start_ms), tonumber(ARGV.known_until_ms)
  record.before = ''
else
  record.before, record.whole = record.history, ''
  record.blind_before, record.before_until = start, paused_until
  -- A promotion alone is not evidence of lost leases, because a server reports it forever. The
  -- record precedes every grant, so the replica of a primary that was in use has one.
  if is_strict or has_switched or previous_replid and record.history then
    -- No server reports when it was promoted, or when an address moved to it.
    start, record.checked = now, run_id
    if only_reads then
      local checked_at = now - ARGV.record_ttl_ms + redis.call('PTTL', KEYS.record)
      start = math.max(up_since, math.min(now, checked_at + ARGV.unstarted_ms))
    end
  else
    -- A restart loses only leases from before the start of this server. Redis 6 does not report
    -- loaded keys.
    local has_restarted = record.history
      or reports('persistence', 'rdb_last_load_keys_loaded:[1-9]')
    start, settles, record.checked = has_restarted and up_since or 0, up_since + ARGV.settle_ms, ''
  end
  paused_until = start + pause
end

-- Planned switchover: this server has every write of the old primary, so no lease was lost.
if demoted_replid == record.before and demoted_replid == previous_replid
  and tonumber(ARGV.demoted_offset) <= promotion_offset
then
  start, paused_until = tonumber(record.blind_before) or 0, tonumber(record.before_until) or 0
  record.before, record.whole = '', demoted_replid
end

-- A young server may have replaced one without leaving a trace. Tests are exempt: they use a
-- loopback address, or flush the server, which releases every lock anyway.
local may_be_emptied = false
if not is_strict and not has_switched and up_since + ARGV.max_pause_ms > now then
  if not reports('commandstats', 'cmdstat_flush%a+:calls=[1-9]') then
    may_be_emptied = start == 0 and not is_cleared()
  elseif not record.history then
    start, paused_until = 0, 0
  end
end
if may_be_emptied and ARGV.is_remote == '1' then start, may_be_emptied = up_since, false end

if ARGV.end_pause == '1' then start, paused_until, record.before, record.ended = 0, 0, '', replid end
paused_until = math.max(paused_until, start + pause)
local is_paused = paused_until > now
if is_paused then
  paused_until = math.max(paused_until, math.min(now + ARGV.grace_ms, start + ARGV.max_pause_ms))
end

record.history, record.run, record.settles = replid, run_id, settles
record.blind, record['until'] = start, paused_until
if is_strict then record.checked = run_id end
local values = {}
for _, field in ipairs(FIELDS) do
  local value = record[field] or ''
  values[#values + 1] = field
  values[#values + 1] = type(value) == 'number' and string.format('%.0f', value) or value
end
if not only_reads then
  -- Start with a write that needs no memory, which exempts the script from OOM errors.
  redis.call('PEXPIRE', KEYS.record, ARGV.record_ttl_ms)
  redis.call('HSET', KEYS.record, unpack(values))
  redis.call('PEXPIRE', KEYS.record, ARGV.record_ttl_ms)
end

local _, replicas = string.gsub(replication, 'state=online,offset=', '')
local must_settle = known_replid == '' and not is_paused and settles > now
return { now_us, replid, run_id, start, is_paused and paused_until or 0,
  string.match(replication, 'master_repl_offset:(%d+)') or 0, replicas,
  must_settle and settles - now or 0, may_be_emptied and 1 or 0 }
