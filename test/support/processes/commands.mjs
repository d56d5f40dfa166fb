import { createInterface } from 'node:readline'

/** Sends one JSON line to the parent process. */
export function send(line) {
  process.stdout.write(`${JSON.stringify(line)}\n`)
}

/**
 * Reads one JSON command per line of standard input and replies to each with its `id`. Close the
 * returned interface to stop.
 */
export function serveCommands(commands) {
  const reply = async (line) => {
    const { id, command, ...rest } = JSON.parse(line)
    try {
      send({ id, value: (await commands[command](rest)) ?? null })
    } catch (error) {
      send({ id, error: { name: error.name, code: error.code, message: error.message } })
    }
  }
  const input = createInterface({ input: process.stdin })
  input.on('line', (line) => void reply(line))
  return input
}
