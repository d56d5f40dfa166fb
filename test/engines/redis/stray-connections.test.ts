// @module-tag isolated
import { once } from 'node:events'
import { type AddressInfo, createServer, Socket } from 'node:net'
import { createHoldfast } from 'holdfast'
import { redis } from 'holdfast/redis'
import { Cluster as Cluster6 } from 'ioredis'
import { Cluster as Cluster5 } from 'ioredis5'
import { Cluster as Cluster50 } from 'ioredis50'
import { createCluster as createCluster6 } from 'redis'
import { createCluster as createCluster5 } from 'redis5'
import { afterAll, beforeAll, expect, it } from 'vitest'

const SECRET = 'secret-of-the-cluster'

/** A fake Cluster node that accepts connections and replies only with errors. */
const node = createServer((socket) => {
  socket.on('error', () => {})
  socket.on('data', () => socket.write('-ERR no node of a Cluster\r\n'))
})
/** Receives the connections that were meant for any other address. */
const stray = createServer((socket) => socket.on('error', () => {}).resume())
const wanted: string[] = []
const portOf = (server: typeof node): number => (server.address() as AddressInfo).port
const connect = Reflect.get(Socket.prototype, 'connect') as (...args: unknown[]) => Socket

interface To {
  host?: string
  port?: number
  path?: string
}

beforeAll(async () => {
  for (const server of [node, stray]) await once(server.listen(0, '127.0.0.1'), 'listening')
  // Every way of connecting, with TLS or without, ends here.
  Socket.prototype.connect = function guarded(this: Socket, ...args: unknown[]): Socket {
    const [first] = args as [To | [To]]
    const to = Array.isArray(first) ? first[0] : first
    wanted.push(to.path ?? `${to.host}:${to.port}`)
    if (to.port !== portOf(node) || to.host !== '127.0.0.1') {
      Object.assign(to, { host: '127.0.0.1', port: portOf(stray), path: undefined })
    }
    return Reflect.apply(connect, this, args)
  } as Socket['connect']
})
afterAll(() => {
  Socket.prototype.connect = connect as Socket['connect']
  node.close()
  stray.close()
})

const ioredis = (Cluster: typeof Cluster6) => () => {
  // `lazyConnect` is for the nodes here, and would have a made-up one connect at once.
  const redisOptions = { password: SECRET, lazyConnect: false }
  const startup = [{ host: '127.0.0.1', port: portOf(node) }]
  return new Cluster(startup, { lazyConnect: true, redisOptions })
}
const nodeRedis = (createCluster: typeof createCluster6) => () =>
  createCluster({
    rootNodes: [{ socket: { host: '127.0.0.1', port: portOf(node) } }],
    defaults: { password: SECRET },
  })

it.each([
  ['ioredis 6', ioredis(Cluster6)],
  ['ioredis 5', ioredis(Cluster5 as unknown as typeof Cluster6)],
  ['ioredis 5.0', ioredis(Cluster50 as unknown as typeof Cluster6)],
  ['node-redis 6', nodeRedis(createCluster6)],
  ['node-redis 5', nodeRedis(createCluster5 as unknown as typeof createCluster6)],
])(
  'a Cluster client of %s without known nodes connects only to its startup nodes',
  async (_, make) => {
    wanted.length = 0
    const holdfast = createHoldfast({ engine: redis(make()), requestTimeoutMs: 300 })
    await expect(holdfast.mutex('a').tryAcquire()).rejects.toThrow()
    await holdfast.close()
    expect(new Set(wanted)).toEqual(new Set([`127.0.0.1:${portOf(node)}`]))
  },
)
