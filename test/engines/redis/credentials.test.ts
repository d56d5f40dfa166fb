// @module-tag redis
import dns from 'node:dns'
import { createHoldfast, type Holdfast } from 'holdfast'
import { type RedisClient, type RedisOptions, redis } from 'holdfast/redis'
import { Cluster as Cluster6, Redis as Redis6 } from 'ioredis'
import { Cluster as Cluster5, Redis as Redis5 } from 'ioredis5'
import { Cluster as Cluster50 } from 'ioredis50'
import { createClient as createClient6, createCluster as createCluster6 } from 'redis'
import { createClient as createClient5, createCluster as createCluster5 } from 'redis5'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { GlideClient, GlideClusterClient } from '../../support/clients/glide.ts'
import {
  type ClusterNode,
  type RunningCluster,
  startCluster,
} from '../../support/servers/cluster.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'
import { clientKinds } from './clients-support.ts'

const clusters = [
  ['ioredis 6', Cluster6],
  ['ioredis 5', Cluster5 as unknown as typeof Cluster6],
  ['ioredis 5.0', Cluster50 as unknown as typeof Cluster6],
] as const

/**
 * Names under `invalid` resolve only through a client's own lookup. Code that fails to use it gets
 * an error here, and never reaches this machine's resolver.
 */
const { lookup } = dns
beforeAll(() => {
  dns.lookup = ((host: string, ...rest: unknown[]): unknown => {
    if (!host.endsWith('.invalid')) return Reflect.apply(lookup, dns, [host, ...rest])
    const done = rest.at(-1) as (error: Error) => void
    return queueMicrotask(() => done(new Error(`the resolver was asked for ${host}`)))
  }) as typeof lookup
})
afterAll(() => {
  dns.lookup = lookup
})

const open: (() => unknown)[] = []
afterEach(async () => {
  for (const close of open.splice(0).reverse()) await close()
})

function holdfastOn(client: RedisClient, options: RedisOptions = {}): Holdfast {
  const holdfast = createHoldfast({ engine: redis(client, options), requestTimeoutMs: 3000 })
  open.push(() => holdfast.close())
  return holdfast
}

/** Acquires and releases a lock, which requires the right credentials. */
async function use(holdfast: Holdfast, name = 'a'): Promise<void> {
  const lease = await holdfast.mutex(name).tryAcquire()
  expect(lease?.held).toBe(true)
  await lease?.release()
}

/** A client without credentials may connect, but not lock. */
async function restrict({ server }: { server: RunningServer }): Promise<void> {
  await server.call('acl', 'setuser', 'default', 'resetkeys', '~nothing')
}

async function setPassword(server: RunningServer, password: string): Promise<void> {
  const rules = ['on', 'resetpass', `>${password}`, '~*', '&*', '+@all']
  await server.call('acl', 'setuser', 'app', ...rules)
  await server.call('client', 'kill', 'user', 'app')
}

describe('a Cluster client', () => {
  let cluster: RunningCluster
  let nodes: readonly [ClusterNode, ClusterNode]
  /** A lock on each node. */
  let names: string[]
  beforeAll(async () => {
    cluster = await startCluster({ primaries: 2 })
    nodes = cluster.nodes as unknown as typeof nodes
    const found = new Map<ClusterNode, string>()
    for (let at = 0; found.size < 2; at += 1) {
      const owner = await cluster.primaryOf(`holdfast:lock-${at}`)
      if (!found.has(owner)) found.set(owner, `lock-${at}`)
    }
    names = [...found.values()]
    for (const node of nodes) await restrict(node)
  })
  afterAll(() => cluster.stop())
  beforeEach(async () => {
    for (const { server } of nodes) await setPassword(server, 'sesame')
  })
  const useBoth = async (holdfast: Holdfast): Promise<void> => {
    for (const name of names) await use(holdfast, name)
  }

  describe.each(clusters)('of %s', (_, Cluster) => {
    const make = (...args: ConstructorParameters<typeof Cluster6>) => {
      const client = new Cluster(...args)
      client.on('error', () => {})
      open.push(() => client.disconnect())
      return client
    }

    it.each(['never connected', 'just made', 'connected'])(
      'works with a different password for each startup node, %s',
      async (state) => {
        const [a, b] = nodes
        await setPassword(a.server, 'for a')
        await setPassword(b.server, 'for b')
        const startup = [
          `redis://app:for%20a@127.0.0.1:${a.port}`,
          { host: '127.0.0.1', port: b.port, username: 'app', password: 'for b' },
        ]
        const client = make(startup as never, { lazyConnect: state !== 'just made' })
        if (state === 'connected') await client.connect()
        await useBoth(holdfastOn(client))
      },
    )

    it('resolves its startup nodes with its own dnsLookup', async () => {
      const lookups: string[] = []
      const host = 'nodes.holdfast.invalid'
      const startup = nodes.map(({ port }) => ({ host, port, username: 'app', password: 'sesame' }))
      const client = make(startup, {
        lazyConnect: true,
        dnsLookup: (name: string, done: (error: null, address: string) => void) => {
          lookups.push(name)
          done(null, '127.0.0.1')
        },
      } as never)
      await useBoth(holdfastOn(client))
      expect(new Set(lookups)).toEqual(new Set([host]))
    })

    it('finds its nodes through SRV records', async () => {
      const asked: string[] = []
      const client = make([{ host: 'srv.holdfast.invalid' }], {
        lazyConnect: true,
        useSRVRecords: true,
        redisOptions: { username: 'app', password: 'sesame' },
        resolveSrv: (name: string, done: (error: null, records: object[]) => void) => {
          asked.push(name)
          done(
            null,
            nodes.map(({ port }) => ({ name: 'one.invalid', port, priority: 1, weight: 1 })),
          )
        },
        dnsLookup: (name: string, done: (error: null, address: string) => void) => {
          asked.push(name)
          done(null, '127.0.0.1')
        },
      } as never)
      await useBoth(holdfastOn(client))
      expect(new Set(asked)).toEqual(new Set(['srv.holdfast.invalid', 'one.invalid']))
    })

    it('picks up a password that was changed in its options', async () => {
      const startup = nodes.map(({ port }) => ({ host: '127.0.0.1', port }))
      const redisOptions = { username: 'app', password: 'sesame' }
      const client = make(startup, { lazyConnect: true, redisOptions })
      const holdfast = holdfastOn(client)
      await useBoth(holdfast)
      ;(client.options.redisOptions ?? {}).password = 'next'
      for (const { server } of nodes) await setPassword(server, 'next')
      await useBoth(holdfast)
    })
  })

  it.each([
    ['node-redis 6', createCluster6],
    ['node-redis 5', createCluster5 as unknown as typeof createCluster6],
  ])('of %s works with a password function', async (_, createCluster) => {
    const rootNodes = nodes.map(({ port }) => ({ socket: { host: '127.0.0.1', port } }))
    const client = createCluster({ rootNodes, defaults: { username: 'app', password: 'old' } })
    await useBoth(holdfastOn(client, { password: () => 'sesame' }))
  })

  it('of GLIDE works with a password function', async () => {
    const client = await GlideClusterClient.createClient({
      addresses: nodes.map(({ port }) => ({ host: '127.0.0.1', port })),
      credentials: { username: 'app', password: 'old' },
      lazyConnect: true,
    })
    open.push(() => client.close())
    await useBoth(holdfastOn(client, { password: async () => 'sesame' }))
  })

  it('rejects a database other than 0', () => {
    const client = new Cluster6([{ host: '127.0.0.1', port: nodes[0].port }], { lazyConnect: true })
    expect(() => redis(client, { database: 1 })).toThrow(/supports only database 0 on a Cluster/)
  })
})

describe('a standalone client', () => {
  let server: RunningServer
  beforeAll(async () => {
    server = await startServer()
    await restrict({ server })
  })
  afterAll(() => server.stop())
  beforeEach(() => setPassword(server, 'sesame'))

  it.each([
    ['ioredis 6', Redis6],
    ['ioredis 5', Redis5 as unknown as typeof Redis6],
  ])('picks up a password that was changed in the options of %s', async (_, Redis) => {
    const access = { username: 'app', password: 'sesame' }
    const client = new Redis({ port: server.port, ...access, lazyConnect: true })
    const holdfast = holdfastOn(client)
    await use(holdfast)
    client.options.password = 'next'
    await setPassword(server, 'next')
    await use(holdfast)
  })

  it.each(clientKinds)(
    'uses a password function instead of the password of $title',
    async (kind) => {
      let current = 'sesame'
      let asked = 0
      const user = await kind.make({ port: server.port, username: 'app', password: 'old' })
      open.push(() => user.close())
      const password = async (): Promise<string> => {
        asked += 1
        return current
      }
      const holdfast = holdfastOn(user.client, { password })
      await use(holdfast)
      const before = asked
      current = 'next'
      await setPassword(server, 'next')
      await until(() => use(holdfast).then(() => true), { what: 'the new password to be used' })
      expect(asked).toBeGreaterThan(before)
    },
  )

  it.each([
    ['node-redis 6', createClient6],
    ['node-redis 5', createClient5 as unknown as typeof createClient6],
  ])('keeps its connection when the credentials provider of %s fails', async (_, createClient) => {
    const listeners = new Set<{ onError(error: Error): void }>()
    const errors: string[] = []
    let asked = 0
    const client = createClient({
      socket: { host: server.host, port: server.port },
      credentialsProvider: {
        type: 'streaming-credentials-provider',
        async subscribe(listener) {
          asked += 1
          listeners.add(listener)
          const dispose = (): void => void listeners.delete(listener)
          return [{ username: 'app', password: 'sesame' }, { dispose }]
        },
        onReAuthenticationError: ({ message }) => void errors.push(message),
      },
    })
    const holdfast = holdfastOn(client)
    const lease = await holdfast.mutex('a').acquire()
    for (const listener of listeners) listener.onError(new Error('the service is down'))
    await lease.renew()
    expect({ asked, errors }).toEqual({
      asked: 1,
      errors: [expect.stringContaining('the service is down')],
    })
    await lease.release()
  })

  it('needs the password option after updateConnectionPassword() of GLIDE', async () => {
    const client = await GlideClient.createClient({
      addresses: [{ host: server.host, port: server.port }],
      credentials: { username: 'app', password: 'sesame' },
    })
    open.push(() => client.close())
    await server.call('acl', 'setuser', 'app', 'resetpass', '>next')
    await client.updateConnectionPassword('next', true)
    const refused = holdfastOn(client).mutex('a').tryAcquire()
    await expect(refused).rejects.toThrow(/pass redis\(\) the option password/)
    await use(holdfastOn(client, { password: 'next' }))
  })

  it.each([
    ['node-redis 6', createClient6],
    ['node-redis 5', createClient5 as unknown as typeof createClient6],
  ])(
    'stores locks in the configured database, matching select() of %s',
    async (_, createClient) => {
      const access = { username: 'app', password: 'sesame' }
      const client = createClient({ socket: { port: server.port, host: server.host }, ...access })
      await client.connect()
      open.push(() => client.destroy())
      await client.select(5)
      const lease = await holdfastOn(client, { database: 5 }).mutex('a').acquire()
      expect(await client.exists('holdfast:a')).toBe(1)
      await lease.release()
    },
  )
})
