-- Sets `later` to the stored fencing token if that is greater than ARGV[1], or else stores ARGV[1].
-- Through `fenceGuard`, these locals are visible to users' scripts: do not rename them.
local seen = redis.call('GET', KEYS[1])
local later = seen and tonumber(seen) > tonumber(ARGV[1]) and seen
if not later then
  if ARGV[2] == '0' then
    redis.call('SET', KEYS[1], ARGV[1])
  else
    redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
  end
end
