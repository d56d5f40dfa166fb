-- What the server says of its history: the one it has, the one that it took over as a replica, and
-- from which offset on it has none of that one's writes. Each promotion and each restart begins
-- another. Nothing where the user may not ask, or the server does not tell.
local function read_history()
  local info = redis.pcall('INFO', 'replication')
  if type(info) ~= 'string' then return nil end
  local before = string.match(info, 'master_replid2:(%x+)')
  if before and not string.find(before, '[^0]') then before = nil end
  return string.match(info, 'master_replid:(%x+)'), before,
    tonumber(string.match(info, 'second_repl_offset:(%-?%d+)'))
end
