import { once } from 'node:events'
import { createConnection, createServer, type Socket } from 'node:net'
import { freePort } from '../../support/servers/ports.ts'

/** One client's connection through the relay. */
export interface Link {
  /** How many other clients were connected when this one arrived. */
  readonly others: number
  readonly toServer: (bytes: Buffer | string) => void
  readonly toClient: (bytes: Buffer | string) => void
  /** Closes the connection, once the client has received everything sent to it. */
  close(): void
}

/** Receives bytes as they arrive, without framing. A side without a handler is forwarded as it is. */
export interface Handlers {
  fromClient?(bytes: Buffer): void
  fromServer?(bytes: Buffer): void
}

/** A provider's documented behaviour. It is called for each new connection. */
export type Profile = (link: Link) => Handlers | undefined

/** A TCP relay that emulates a provider's proxy in front of a real server. */
export interface Relay extends AsyncDisposable {
  readonly port: number
  /** How many clients have connected so far. */
  readonly connections: number
  readonly open: number
  /** Replaces the host and port of a URL with the relay's. */
  urlFor(url: string): string
  /** Closes all open connections. */
  dropConnections(): void
  /** Discards all further bytes of the open connections, as a firewall's idle limit does. */
  silenceConnections(): void
}

interface Pair {
  readonly client: Socket
  isSilent: boolean
}

/** Pass `port` if the server must announce the relay's address before the relay starts. */
export async function startRelay(
  targetPort: number,
  profile: Profile = () => undefined,
  port?: number,
): Promise<Relay> {
  const relayPort = port ?? (await freePort())
  const pairs = new Set<Pair>()
  let connections = 0
  const listener = createServer({ noDelay: true }, (client) => {
    const server = createConnection({ port: targetPort, host: '127.0.0.1', noDelay: true })
    const pair: Pair = { client, isSilent: false }
    const writerFor = (socket: Socket) => (bytes: Buffer | string) => {
      if (socket.writable && !pair.isSilent) socket.write(bytes)
    }
    const link: Link = {
      others: pairs.size,
      toServer: writerFor(server),
      toClient: writerFor(client),
      close: () => {
        pairs.delete(pair)
        client.destroySoon()
      },
    }
    connections += 1
    pairs.add(pair)
    const handlers = profile(link)
    // A "close" event follows each error.
    client.on('error', () => {})
    server.on('error', () => {})
    client.on('data', handlers?.fromClient?.bind(handlers) ?? link.toServer)
    server.on('data', handlers?.fromServer?.bind(handlers) ?? link.toClient)
    client.on('close', () => {
      pairs.delete(pair)
      server.destroySoon()
    })
    server.on('close', () => pair.isSilent || link.close())
  })
  await once(listener.listen(relayPort, '127.0.0.1'), 'listening')
  const dropConnections = (): void => {
    for (const { client } of pairs) client.destroy()
    pairs.clear()
  }
  return {
    port: relayPort,
    get connections() {
      return connections
    },
    get open() {
      return pairs.size
    },
    urlFor: (url) => Object.assign(new URL(url), { host: `127.0.0.1:${relayPort}` }).href,
    dropConnections,
    silenceConnections() {
      for (const pair of pairs) pair.isSilent = true
    },
    async [Symbol.asyncDispose]() {
      listener.close()
      dropConnections()
    },
  }
}
