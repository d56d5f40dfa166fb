/** Commands whose arguments are `script numkeys key... arg...`. */
const SCRIPT_COMMANDS = new Set(['eval', 'evalsha', 'eval_ro', 'evalsha_ro', 'fcall', 'fcall_ro'])

/**
 * Applies the client's key prefix to all keys of a script. For other commands, applies it to the
 * first argument that equals the routing key.
 */
export function withPrefix(
  prefix: string,
  name: string,
  args: readonly (string | number)[],
  key: string | undefined,
): readonly (string | number)[] {
  if (prefix === '') return args
  const prefixed = [...args]
  if (SCRIPT_COMMANDS.has(name)) {
    const end = 2 + Number(args[1])
    for (let index = 2; index < end; index += 1) prefixed[index] = prefix + String(args[index])
  } else if (key !== undefined) {
    const index = prefixed.indexOf(key)
    if (index >= 0) prefixed[index] = prefix + key
  }
  return prefixed
}
