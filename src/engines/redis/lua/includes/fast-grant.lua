-- How every fast path grants a mutex: with the server's time as the token, if that is safe.
-- test/engines/model/redis.test.ts checks the fast and general paths against the memory engine.
-- @include now
-- @include store-token

-- Built from text, since formatting a number costs as much as a redis.call.
local now_text = time[1] .. (#time[2] == 6 and time[2] or string.sub('00000' .. time[2], -6))
-- Set once the clock mark covers `now`, so that the grants of a batch share one update.
local granted_at

-- Returns the token as text. Returns nil if `issue_fence` must decide, and any error reply.
-- `proposal` is the token that a composite engine wants all its nodes to issue.
local function fast_grant(lock_key, fence_key, mark_key, identity, key_ttl, fence_ttl,
    delay_and_owner, proposal)
  if not granted_at then
    if mark_key and not store_token(mark_key, now_text, now_text, 'MARK_TTL') then return nil end
    granted_at = string.sub(now_text, 1, -4)
  end
  local fence = proposal and tonumber(proposal) > tonumber(now_text) and proposal or now_text
  local record = fence .. ' ' .. identity .. ' ' .. granted_at .. ' 0 ' .. delay_and_owner
  local is_stored, failure = store_token(fence_key, fence, record, fence_ttl)
  if not is_stored then return nil, is_stored == nil and failure end
  redis.call('SET', lock_key, identity, 'PX', key_ttl)
  return fence
end
