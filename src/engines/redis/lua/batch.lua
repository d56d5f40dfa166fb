-- Runs several acquires and releases in order, each as its own script would.
-- KEYS: keys...
-- ARGV: plan, rest...
--
--   keys  the KEYS of each call without the clock mark, and then the mark if it is in use
--   plan  one character per call: the index of its template, counted from '0'
--   rest  the identity of each call, and then the templates. Calls that differ only in their keys
--         and identity share a template: script name, key count, ARGV count, ARGV after the first
--
-- Returns one element per call: the reply of its script, or
--   error, message, raised (1 if the script was interrupted, 0 if it returned the error)
-- An error reply to the whole batch means that no call has run.

-- After one write, a script is exempt from OOM errors, so a release would let the acquires behind
-- it exceed maxmemory. This write changes nothing, but fails on a full server and on a replica.
local probe = redis.pcall('ZADD', KEYS[3], 'XX', '0', '')
if type(probe) == 'table' and not string.find(probe.err, 'WRONGTYPE', 1, true) then return probe end

local scripts = {}
scripts['acquire'] = function(KEYS, ARGV)
  -- @script acquire
end
scripts['release'] = function(KEYS, ARGV)
  -- @script release
end
scripts['acquire-permits'] = function(KEYS, ARGV)
  -- @script acquire-permits
end
scripts['release-permits'] = function(KEYS, ARGV)
  -- @script release-permits
end

-- @include is-plain

-- Globals cost a table lookup.
local KEYS, ARGV, pcall, byte = KEYS, ARGV, pcall, string.byte
local plan = ARGV[1]

local templates, code, at = {}, byte('0'), #plan + 2
while ARGV[at] do
  local name, args, count = ARGV[at], { '' }, tonumber(ARGV[at + 2])
  for i = 2, count do args[i] = ARGV[at + 1 + i] end
  templates[code] = {
    script = scripts[name], key_count = tonumber(ARGV[at + 1]), args = args,
    -- A proposed token needs the script's own fast path.
    acquires = name == 'acquire' and (args[acquire.ARGV.min_fence] or '0') == '0',
  }
  code, at = code + 1, at + 2 + count
end

local key_total = 0
for i = 1, #plan do key_total = key_total + templates[byte(plan, i)].key_count end
local mark_key = KEYS[key_total + 1]

-- Free mutexes share one reading of the clock as their token, taken when the first needs it.
local shared_us, shared_ms, shared_grant

local function can_share_token(args)
  if not shared_us then
    -- @include fast-grant
    shared_us, shared_ms, shared_grant = now_us, now, fast_grant
  end
  return shared_ms <= tonumber(args[acquire.ARGV.not_after_ms])
    and is_plain(args[acquire.ARGV.min_hold_ms], args[acquire.ARGV.recovery])
end

local keys, replies, base = {}, {}, 0

-- Runs call `i`, whose keys follow KEYS[base].
local function run(i, template)
  local args, lock_key = template.args, KEYS[base + 1]
  args[1] = ARGV[i + 1]
  if template.acquires and redis.call('EXISTS', lock_key, KEYS[base + acquire.KEYS.queue]) == 0 then
    if template.shares_token == nil then template.shares_token = can_share_token(args) end
    if template.shares_token then
      local fence, failure =
        shared_grant(lock_key, KEYS[base + acquire.KEYS.fence], mark_key,
          args[acquire.ARGV.identity], args[acquire.ARGV.key_ttl_ms],
          args[acquire.ARGV.fence_ttl_ms], args[acquire.ARGV.delay_and_owner])
      if fence or failure then return fence and shared_us or failure end
    end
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
