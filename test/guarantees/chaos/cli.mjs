/** `npm run chaos`: runs the campaign, or one of its other commands. */
const COMMANDS = new Map([
  ['backlog', 'backlog/matrix.ts'],
  ['day', 'day/matrix.ts'],
  ['network', 'network/main.ts'],
  ['readme', 'readme/matrix.ts'],
  ['sensitivity', 'sensitivity/measure.ts'],
])
const command = COMMANDS.get(process.argv[2] ?? '')
const { main } = await import(`./${command ?? 'long-run.ts'}`)
const code = await main(process.argv.slice(command ? 3 : 2))
process.exit(code)
