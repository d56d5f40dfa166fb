-- The fast path for a free mutex: an inlined `grant_to_caller`. `args` is the ARGV of acquire.lua.
-- Tokens stay strings, since formatting a number costs as much as a redis.call; with 16 digits
-- (until 2286) they compare correctly as text.
-- test/engines/model/redis.test.ts checks the fast and general paths against the memory engine.

-- Whether the claim has no minimum hold, and needs no recovery.
local function is_plain_claim(args)
  if not args[10] or args[9] ~= '0' then return not args[9] end
  -- Matches only if `recovery` is this server's replication ID, without a pause or a reclaim.
  local info = redis.pcall('INFO', 'replication')
  return type(info) == 'string' and string.find(info, 'master_replid:' .. args[10], 1, true)
end

-- Grants the lock with the token `fence`. Returns true, an error reply, or false if the general
-- path must issue the token.
local function grant_free(lock_key, fence_key, args, fence, granted_at)
  local record = fence .. ' ' .. args[1] .. ' ' .. granted_at .. ' 0 ' .. args[6]
  -- On OOM, this fails before the lock changes.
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
  -- The clock went backwards or the token was raised. Undo.
  redis.call('SET', fence_key, last, 'PX', args[5])
  return false
end
