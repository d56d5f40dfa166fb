import { createConnection } from 'node:net'

/**
 * Returns a `version` such as "Valkey 8.1.0" if a usable server is listening. A service that is not
 * Redis receives nothing but a PING.
 */
export async function probe(
  host: string,
  port: number,
): Promise<{ version?: string; needsPassword?: boolean }> {
  const reply = await exchange(host, port, 'PING\r\n', '\r\n')
  if (!reply.startsWith('+PONG\r\n')) return { needsPassword: reply.startsWith('-NOAUTH') }
  const info = await query(host, port, 'INFO server')
  const valkey = /^valkey_version:(\S+)/m.exec(info)?.[1]
  const redis = /^redis_version:(\S+)/m.exec(info)?.[1] ?? ''
  return { version: valkey ? `Valkey ${valkey}` : `Redis ${redis}`.trim() }
}

/** Returns the raw reply to a command. A trailing PING marks its end, so no parser is needed. */
export async function query(host: string, port: number, command: string): Promise<string> {
  return await exchange(host, port, `${command}\r\nPING\r\n`, '+PONG\r\n')
}

/** Resolves to whatever arrived before `end`, an error or a timeout. */
async function exchange(host: string, port: number, request: string, end: string): Promise<string> {
  let reply = ''
  const socket = createConnection({ host, port }, () => socket.write(request))
  socket.setTimeout(1000, () => socket.destroy())
  socket.on('error', () => {})
  socket.on('data', (chunk: Buffer) => {
    reply += chunk.toString('latin1')
    if (reply.includes(end) || reply.length > 100_000) socket.destroy()
  })
  await new Promise((resolve) => socket.once('close', resolve))
  return reply
}
