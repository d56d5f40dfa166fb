-- Acquires free mutexes and releases mutexes without waiters, for a batch of distinct locks.
-- KEYS: keys...
-- ARGV: acquire_count, not_after_ms, release_count, key_ttl_ms, fence_ttl_ms, delay_and_owner,
--   identities...
--
--   keys        the lock keys to release, the lock keys to acquire, the queue keys of all calls,
--               the fence keys of the acquires, and then the clock mark if it is in use
--   identities  of the acquires, and then of the releases
-- Arguments 2 and 4 to 6 are those of acquire.lua, and apply to all acquires.
--
-- Returns: fence (also the time in us), acquired, released
-- The counts say how many acquires and releases, from the first, have succeeded. The others have
-- changed nothing, and batch.lua must determine their outcome.
-- @include advance-mark
-- @include free-mutex

-- Globals cost a table lookup.
local KEYS, ARGV, call = KEYS, ARGV, redis.call
local acquires, releases = tonumber(ARGV[1]), tonumber(ARGV[3])
local last_queue = 2 * (acquires + releases)
local now_us, acquired, released = 0, 0, 0

local function is_uncontended()
  if call('EXISTS', unpack(KEYS, releases + 1, last_queue)) > 0 then return false end
  for i = 1, releases do
    if call('GET', KEYS[i]) ~= ARGV[6 + acquires + i] then return false end
  end
  return true
end

local function acquire_all()
  local time = call('TIME')
  now_us = time[1] * 1000000 + time[2]
  local fence = time[1] .. string.sub('00000' .. time[2], -6)
  local granted_at, mark_key = string.sub(fence, 1, -4), KEYS[last_queue + acquires + 1]
  if tonumber(granted_at) > tonumber(ARGV[2]) then return end
  if mark_key and not advance_mark(mark_key, fence) then return end
  for i = 1, acquires do
    -- `grant_free` expects the identity first, as in acquire.lua.
    ARGV[1] = ARGV[6 + i]
    local lock_key, fence_key = KEYS[releases + i], KEYS[last_queue + i]
    if grant_free(lock_key, fence_key, ARGV, fence, granted_at) ~= true then return end
    acquired = i
  end
end

-- Releases go last, because after one write a script is exempt from OOM errors.
pcall(function()
  if not is_uncontended() then return end
  if acquires > 0 then acquire_all() end
  if releases > 0 then released = call('DEL', unpack(KEYS, 1, releases)) end
end)
return { now_us, acquired, released }
