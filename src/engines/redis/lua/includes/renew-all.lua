-- Calls `renew` for every entry in the request. Each entry has `key_count` KEYS and `arg_count`
-- ARGV, after the two shared ones. A key that is left over is the clock mark.
local function renew_all(key_count, arg_count, renew)
  if #KEYS % key_count == 1 then mark_key = KEYS[#KEYS] end
  local reply = { now_us }
  for i = 1, #KEYS / key_count do
    local offset = arg_count * (i - 1) + 3
    local ok, status = pcall(renew, offset, keys_at(i, key_count))
    if not ok then
      local message = type(status) == 'table' and status.err or tostring(status)
      -- An error in one lock must not fail the others, but server-wide errors fail the request.
      for _, code in ipairs({ 'READONLY', 'MISCONF', 'NOREPLICAS', 'MASTERDOWN', 'NOPERM' }) do
        if string.find(message, code, 1, true) then error(status) end
      end
      status = { 'unknown', message }
    end
    reply[i + 1] = status
  end
  return reply
end
