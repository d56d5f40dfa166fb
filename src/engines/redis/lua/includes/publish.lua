-- Notifies a waiter. Subscribers ignore an empty message, which serves as a probe.
-- Returns false if the waiter seems to be gone: it relies on a subscription, and this server counts
-- no subscriber. Subscribers on replicas receive the message without being counted, so it must be
-- true in either case. A hash tag marks a Cluster channel: SPUBLISH (since Redis 7.0) does not
-- broadcast to other shards. The second result is the reply.
local function publish(channel, message)
  local polls = string.sub(channel, -1) == '?'
  if polls then channel = string.sub(channel, 1, -2) end
  local listeners = string.find(channel, '{', 1, true) and redis.pcall('SPUBLISH', channel, message)
  if not listeners or type(listeners) == 'table' and string.find(listeners.err, 'Unknown') then
    listeners = redis.pcall('PUBLISH', channel, message)
  end
  -- An error, such as the caller's ACL forbidding the channel, says nothing about the waiter.
  return polls or listeners ~= 0, listeners
end
