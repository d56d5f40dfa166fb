-- Reads the optional `recovery` argument, which carries the result of the caller's handshake.
-- Format: "<replication ID> <paused until, in ms, or 0>", then optionally the fencing token of a
-- lease that the server may have lost and that the caller is restoring or releasing.
-- @include replication

-- While nonzero, nothing is granted, because lost leases may still be valid. Only a new handshake
-- ends the pause, even if this time has passed.
local paused_until = 0
local lost_fence = 0

-- Sets the two variables above, and returns whether the replication ID differs from the caller's.
-- If it does, the script must change nothing, and the caller repeats the handshake.
local function replid_changed(recovery)
  if not recovery then return false end
  local replid, until_ms, fence = string.match(recovery, '^(%S+) (%d+) ?(%d*)$')
  paused_until = tonumber(until_ms)
  -- After the pause, the lock may have been granted to another caller.
  if now < paused_until then lost_fence = tonumber(fence) or 0 end
  return replid ~= read_replication()
end

-- Postpones a poll delay to the end of the recovery pause.
local function after_pause(ms)
  return paused_until > 0 and math.max(ms, paused_until - now + 1) or ms
end
