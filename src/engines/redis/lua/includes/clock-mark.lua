-- The clock mark lets fence keys expire early. It is shared by many locks, and holds the latest
-- time, in us, at which a script stored a token. New tokens exceed it, so they keep increasing if a
-- fence key has expired and the clock then goes backwards.
-- @include now

-- A token further ahead of the clock stays out of the mark. It would push the tokens of all other
-- locks ahead too, and those would then decrease after data loss.
local MAX_LEAD_US = 1000

-- Each script sets `mark_key`, unless the caller does not use a mark.
local mark_key, initial_mark, mark

-- The lowest token that may be issued.
local function lowest_fence()
  if not mark then
    mark = mark_key and tonumber(redis.pcall('GET', mark_key) or 0) or 0
    initial_mark = mark
  end
  return math.max(now_us, initial_mark + 1)
end

-- Raises the mark to cover `fence` if possible. Returns the TTL for a fence key with that token.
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
