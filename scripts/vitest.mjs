/**
 * Runs Vitest with the leading `NAME=value` arguments in its environment, because `cmd.exe` does
 * not accept them before a command.
 */
const args = process.argv.splice(2)
while (/^\w+=/.test(args[0] ?? '')) {
  const [name = '', ...value] = (args.shift() ?? '').split('=')
  process.env[name] = value.join('=')
}
process.argv.push(...args)
await import(new URL('../node_modules/vitest/vitest.mjs', import.meta.url).href)
