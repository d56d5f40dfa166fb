import { once } from 'node:events'
import { connect, createServer, type Socket } from 'node:net'
import { onTestFinished } from 'vitest'
import { freePort } from '../support/servers/ports.ts'

export interface Relay {
  readonly url: string
  readonly sockets: Set<Socket>
  /** How long a new connection is held back. */
  connectMs: number
  connections: number
  disconnect(): void
}

/** A TCP relay to a local server, for one test. It delays all data by `latencyMs` each way. */
export async function startRelay(target: string, connectMs: number, latencyMs = 0): Promise<Relay> {
  const url = new URL(target)
  const targetPort = Number(url.port)
  url.port = String(await freePort())
  const relay: Relay = {
    url: url.href,
    sockets: new Set(),
    connectMs,
    connections: 0,
    disconnect() {
      for (const socket of relay.sockets) socket.destroy()
    },
  }
  const server = createServer((client) => {
    relay.connections += 1
    relay.sockets.add(client)
    const upstream = connect(targetPort, '127.0.0.1')
    upstream.cork()
    const timer = setTimeout(() => upstream.uncork(), relay.connectMs)
    for (const [from, to] of [
      [client, upstream],
      [upstream, client],
    ] as const) {
      from.on('error', () => {})
      from.on('data', (data) => setTimeout(() => to.write(data), latencyMs))
      from.on('close', () => setTimeout(() => to.destroy(), latencyMs))
    }
    client.on('close', () => {
      clearTimeout(timer)
      relay.sockets.delete(client)
    })
  })
  await once(server.listen(Number(url.port), '127.0.0.1'), 'listening')
  onTestFinished(() => {
    relay.disconnect()
    server.close()
  })
  return relay
}
