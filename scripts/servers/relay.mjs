// @ts-check
import { once } from 'node:events'
import { createConnection, createServer } from 'node:net'
import { freePort } from './ports.mjs'

/**
 * One client's connection through the relay.
 * @typedef {object} Link
 * @property {number} others How many other clients were connected when this one arrived.
 * @property {(bytes: Buffer | string) => void} toServer
 * @property {(bytes: Buffer | string) => void} toClient
 * @property {() => void} close Closes it, once the client has received everything sent to it.
 */

/**
 * Receives bytes as they arrive, without framing. A side without a handler is forwarded as it is.
 * @typedef {{ fromClient?(bytes: Buffer): void, fromServer?(bytes: Buffer): void }} Handlers
 */

/**
 * What a network or a provider's proxy does to the bytes. It is called for each new connection.
 * @typedef {(link: Link) => Handlers | undefined} Profile
 */

/** @typedef {Awaited<ReturnType<typeof startRelay>>} Relay */

/**
 * Starts a TCP relay to a local server.
 * @param {number} targetPort
 * @param {Profile} [profile]
 * @param {number} [port] For a server that must announce the relay's address before it starts.
 */
export async function startRelay(targetPort, profile, port) {
  const relayPort = port ?? (await freePort())
  /** @type {Set<{ client: import('node:net').Socket, isSilent: boolean }>} */
  const pairs = new Set()
  const relay = {
    port: relayPort,
    /** How many clients have connected so far. */
    connections: 0,
    /** The bytes that the clients and the server have sent so far. */
    bytes: { fromClients: 0, fromServer: 0 },
    get totalBytes() {
      return this.bytes.fromClients + this.bytes.fromServer
    },
    get open() {
      return pairs.size
    },
    /**
     * Replaces the host and port of a URL with the relay's.
     * @param {string} url
     */
    urlFor: (url) => Object.assign(new URL(url), { host: `127.0.0.1:${relayPort}` }).href,
    /** Closes all open connections. */
    dropConnections() {
      for (const { client } of pairs) client.destroy()
      pairs.clear()
    },
    /** Discards all further bytes of the open connections, as a firewall's idle limit does. */
    silenceConnections() {
      for (const pair of pairs) pair.isSilent = true
    },
    async [Symbol.asyncDispose]() {
      listener.close()
      relay.dropConnections()
    },
  }
  const listener = createServer({ noDelay: true }, (client) => {
    const server = createConnection({ port: targetPort, host: '127.0.0.1', noDelay: true })
    const pair = { client, isSilent: false }
    /** @type {(socket: import('node:net').Socket) => Link['toServer']} */
    const writerFor = (socket) => (bytes) => {
      if (socket.writable && !pair.isSilent) socket.write(bytes)
    }
    /** @type {Link} */
    const link = {
      others: pairs.size,
      toServer: writerFor(server),
      toClient: writerFor(client),
      close: () => {
        pairs.delete(pair)
        client.destroySoon()
      },
    }
    relay.connections += 1
    pairs.add(pair)
    const handlers = profile?.(link)
    const fromClient = handlers?.fromClient?.bind(handlers) ?? link.toServer
    const fromServer = handlers?.fromServer?.bind(handlers) ?? link.toClient
    // A "close" event follows each error.
    client.on('error', () => {})
    server.on('error', () => {})
    client.on('data', (/** @type {Buffer} */ bytes) => {
      relay.bytes.fromClients += bytes.length
      fromClient(bytes)
    })
    server.on('data', (/** @type {Buffer} */ bytes) => {
      relay.bytes.fromServer += bytes.length
      fromServer(bytes)
    })
    client.on('close', () => {
      pairs.delete(pair)
      server.destroySoon()
    })
    server.on('close', () => pair.isSilent || link.close())
  })
  await once(listener.listen(relayPort, '127.0.0.1'), 'listening')
  return relay
}
