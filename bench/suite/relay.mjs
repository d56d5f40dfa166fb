import { once } from 'node:events'
import { createConnection, createServer } from 'node:net'

/**
 * Starts a TCP relay to a local server, which counts the bytes in both directions.
 * @param {import('./resources.mjs').Resources} scope
 * @param {string} serverUrl
 * @returns {Promise<{ url: string, bytes: number }>}
 */
export async function startRelay(scope, serverUrl) {
  const url = new URL(serverUrl)
  const address = { host: url.hostname, port: Number(url.port), noDelay: true }
  const relay = { url: '', bytes: 0 }
  /** @type {(from: import('node:net').Socket, to: import('node:net').Socket) => void} */
  const forward = (from, to) => {
    from.on('data', ({ length }) => {
      relay.bytes += length
    })
    from.on('error', () => to.destroy()).pipe(to)
  }
  const listener = createServer({ noDelay: true }, (client) => {
    const server = createConnection(address)
    forward(client, server)
    forward(server, client)
  })
  await once(listener.listen(0, '127.0.0.1'), 'listening')
  scope.defer(() => listener.close())
  url.port = listener.address().port
  relay.url = url.href
  return relay
}
