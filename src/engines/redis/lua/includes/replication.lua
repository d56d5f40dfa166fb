-- Returns the replication ID, the previous ID, and the first offset that the server lacks from the
-- previous one, and the INFO text. Every promotion and restart changes the ID. Returns nil if INFO
-- is denied or does not report it.
local function read_replication()
  local info = redis.pcall('INFO', 'replication')
  if type(info) ~= 'string' then return nil end
  local previous = string.match(info, 'master_replid2:(%x+)')
  if previous and not string.find(previous, '[^0]') then previous = nil end
  return string.match(info, 'master_replid:(%x+)'), previous,
    tonumber(string.match(info, 'second_repl_offset:(%-?%d+)')), info
end
