type CommandArguments = readonly (string | number)[]

/**
 * A command as the protocol has it, one character for each byte: to be written as latin1. To encode
 * every argument takes longer than to put the frame together, so the frame as a whole is asked
 * whether there is anything to encode.
 */
export function frameOf(name: string, args: CommandArguments): string {
  const frame = framed(name, args)
  if (Buffer.byteLength(frame) === frame.length) return frame
  return framed(
    name,
    args.map((arg) => Buffer.from(`${arg}`).toString('latin1')),
  )
}

function framed(name: string, args: CommandArguments): string {
  let frame = `*${args.length + 1}\r\n$${name.length}\r\n${name}\r\n`
  for (const arg of args) {
    const text = typeof arg === 'string' ? arg : `${arg}`
    frame += `$${text.length}\r\n${text}\r\n`
  }
  return frame
}
