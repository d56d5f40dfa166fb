import { once } from 'node:events'
import { type AddressInfo, createConnection, createServer, type Socket } from 'node:net'

const HEADER_BYTES = 4
const COM_QUERY = 0x03
const COM_STMT_EXECUTE = 0x17

export interface StatementLog extends AsyncDisposable {
  readonly url: string
  /** The first word of each statement, or EXECUTE for a prepared one. */
  readonly statements: string[]
}

/** Starts a TCP proxy that lists the statements that clients send to a MySQL server. */
export async function logStatements(target: string): Promise<StatementLog> {
  const url = new URL(target)
  const port = Number(url.port)
  const statements: string[] = []
  const sockets: Socket[] = []
  const proxy = createServer({ noDelay: true }, (client) => {
    const upstream = createConnection({ host: url.hostname, port, noDelay: true })
    for (const socket of [client, upstream]) sockets.push(socket.on('error', () => undefined))
    let pending = Buffer.alloc(0)
    client.on('data', (chunk: Buffer) => {
      pending = Buffer.concat([pending, chunk])
      while (pending.length >= HEADER_BYTES) {
        const end = HEADER_BYTES + pending.readUIntLE(0, 3)
        if (pending.length < end) break
        // Only the first packet of a command has the sequence number 0.
        const command = pending[3] === 0 ? pending[HEADER_BYTES] : undefined
        const text = pending.toString('latin1', HEADER_BYTES + 1, end)
        if (command === COM_QUERY) statements.push(/[a-z]+/i.exec(text)?.[0] ?? '')
        if (command === COM_STMT_EXECUTE) statements.push('EXECUTE')
        pending = pending.subarray(end)
      }
    })
    client.pipe(upstream).pipe(client)
  })
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  url.port = `${(proxy.address() as AddressInfo).port}`
  return {
    url: url.href,
    statements,
    async [Symbol.asyncDispose]() {
      for (const socket of sockets) socket.destroy()
      await proxy[Symbol.asyncDispose]()
    },
  }
}
