type CommandArguments = readonly (string | number)[]

/**
 * Encodes a command as RESP, one character per byte, to be written as latin1. Encoding each
 * argument is slow, so the frame is built as if it were ASCII and rebuilt only if it is not.
 */
export function encodeCommand(name: string, args: CommandArguments): string {
  const frame = buildFrame(name, args)
  if (Buffer.byteLength(frame) === frame.length) return frame
  return buildFrame(
    name,
    args.map((arg) => Buffer.from(`${arg}`).toString('latin1')),
  )
}

/** The end of one line and the length of the next argument, for common lengths. */
const SEPARATORS = Array.from({ length: 256 }, (_, length) => separator(length))

function separator(length: number): string {
  return ['\r\n$', length, '\r\n'].join('')
}

function buildFrame(name: string, args: CommandArguments): string {
  let frame = `*${args.length + 1}${SEPARATORS[name.length]}${name}`
  for (const arg of args) {
    const text = typeof arg === 'string' ? arg : `${arg}`
    frame += (SEPARATORS[text.length] ?? separator(text.length)) + text
  }
  return `${frame}\r\n`
}
