-- Whether a release has neither force nor a cooldown. `args` is the ARGV of release.lua.
local function is_plain_release(args)
  return not args[4] or args[3] ~= '1' and args[4] == '0' and args[5] == '0'
end
