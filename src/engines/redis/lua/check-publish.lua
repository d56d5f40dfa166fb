-- Checks that a script on this lock may notify a channel.
-- KEYS: lock
-- ARGV: channel
-- Returns the server's refusal, or an empty string.
-- @include publish

-- A server may assign the script its slot at the first access to a key.
redis.call('EXISTS', KEYS[1])
local _, reply = publish(ARGV[1], '')
return type(reply) == 'table' and reply.err or ''
