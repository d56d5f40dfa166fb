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

function buildFrame(name: string, args: CommandArguments): string {
  let frame = `*${args.length + 1}\r\n$${name.length}\r\n${name}\r\n`
  for (const arg of args) {
    const text = typeof arg === 'string' ? arg : `${arg}`
    frame += `$${text.length}\r\n${text}\r\n`
  }
  return frame
}
