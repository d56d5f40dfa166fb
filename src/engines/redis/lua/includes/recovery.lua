-- What the caller knows of this server, where that matters: "<history> <paused until, in ms, or 0>";
-- and behind that the fence of the caller's lease, which it wants back or gives back, should the
-- server have lost it.
-- @include replication

-- While it is not 0 nobody is granted anything: leases may stand that this server has lost. The
-- caller asks whether that is over; the time only says when.
local paused_until = 0
local lost_fence = 0

-- Reads that, and returns whether the server has another history by now. Then nothing may be done
-- before the caller has asked how things are.
local function is_history_over(known)
  if not known then return false end
  local history, until_ms, fence = string.match(known, '^(%S+) (%d+) ?(%d*)$')
  paused_until = tonumber(until_ms)
  -- Afterwards others may have been let in.
  if now < paused_until then lost_fence = tonumber(fence) or 0 end
  return history ~= read_history()
end

-- When to look again, where a look would be due in `ms`: not before the pause is over.
local function after_pause(ms)
  return paused_until > 0 and math.max(ms, paused_until - now + 1) or ms
end
