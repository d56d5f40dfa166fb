// @module-tag full
// @module-tag redis
// @module-tag openssl
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { type AddressInfo, createConnection, createServer } from 'node:net'
import tls from 'node:tls'
import { connect, createHoldfast, type Holdfast } from 'holdfast'
import { type RedisClient, redis } from 'holdfast/redis'
import * as ioredis6 from 'ioredis'
import * as ioredis5 from 'ioredis5'
import Redis50, { Cluster as Cluster50 } from 'ioredis50'
import { createCluster, createSentinel } from 'redis'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest'
import { type Certificates, makeCertificates } from '../../../support/servers/certificates.ts'
import { type RunningCluster, startCluster } from '../../../support/servers/cluster.ts'
import { type RunningSentinel, startSentinel } from '../../../support/servers/sentinel.ts'
import { until } from '../../../support/until.ts'
import { clientKinds } from './support.ts'

/** A stalled machine must neither fail a command nor let a lease expire. */
const ENGINE = { commandTimeoutMs: 60_000, connectTimeoutMs: 60_000 }
const LEASES = { ttlMs: 120_000, requestTimeoutMs: 60_000 }
const PATIENT = { ...ENGINE, ...LEASES }

function over(client: RedisClient): Holdfast {
  return createHoldfast({ engine: redis(client, ENGINE), ...LEASES })
}

let certificates: Certificates
let ca: Buffer
beforeAll(async () => {
  certificates = await makeCertificates()
  ca = await readFile(certificates.ca)
})
afterAll(() => certificates.remove())

const hostsOf = ({ addresses }: RunningCluster | RunningSentinel): string =>
  addresses.map(({ host, port }) => `${host}:${port}`).join(',')

/** Acquires locks and hands them off, which needs the subscriptions as well. */
async function handsOver(one: Holdfast, names: readonly string[]): Promise<void> {
  for (const name of names) {
    const lease = await one.mutex(name).acquire()
    const next = one.mutex(name).acquire()
    // If a step below fails, this rejects when the instance closes.
    next.catch(() => {})
    await until(async () => (await one.inspect(name))?.waiting === 1, { what: 'a waiter' })
    await lease.renew()
    expect(await lease.release()).toBe(true)
    const second = await next
    expect(second.fence).toBeGreaterThan(lease.fence)
    expect(await second.release()).toBe(true)
  }
}

describe('a Cluster with TLS', () => {
  let cluster: RunningCluster
  beforeAll(async () => {
    cluster = await startCluster({ certificates })
  })
  afterAll(() => cluster.stop())

  const urlOf = (file: string): string =>
    `rediss+cluster://${hostsOf(cluster)}?ca=${encodeURIComponent(file)}`

  /** One lock on each primary. */
  async function names(): Promise<string[]> {
    const found = new Map<number, string>()
    for (let at = 0; found.size < cluster.nodes.length; at += 1) {
      const { port } = await cluster.primaryOf(`holdfast:job${at}`)
      found.set(port, `job${at}`)
    }
    return [...found.values()]
  }

  it.each(clientKinds)('hands off locks on every primary through %s', async (clientKind) => {
    const open = async (): Promise<Holdfast> => {
      if (clientKind === 'a URL') return await connect(urlOf(certificates.ca), PATIENT)
      const rootNodes = cluster.addresses.map(({ host, port }) => ({
        url: `rediss://${host}:${port}`,
      }))
      const client = createCluster({ rootNodes, defaults: { socket: { tls: true, ca } } })
      return over(client)
    }
    await using one = await open()
    await handsOver(one, await names())
  })

  it.each([
    ['6', ioredis6, 'RedisCloudFixed'],
    ['6', ioredis6, 'RedisCloudFlexible'],
    ['5', ioredis5 as unknown as typeof ioredis6, 'RedisCloudFixed'],
    ['5', ioredis5 as unknown as typeof ioredis6, 'RedisCloudFlexible'],
    [
      '5.0',
      { Cluster: Cluster50, Redis: Redis50 } as unknown as typeof ioredis6,
      'RedisCloudFixed',
    ],
    [
      '5.0',
      { Cluster: Cluster50, Redis: Redis50 } as unknown as typeof ioredis6,
      'RedisCloudFlexible',
    ],
  ] as const)('is reached by ioredis %s, never connected, with the profile $2', async (...of) => {
    const [, { Cluster, Redis }, profile] = of
    const client = new Redis({ tls: profile as never, lazyConnect: true })
    const theirs = (client.options.tls as tls.ConnectionOptions).ca
    expect(theirs).toContain('BEGIN CERTIFICATE')
    // The servers here are signed by a CA of this test, which stands in for that of the profile.
    const create = tls.createSecureContext
    const spy = vi.spyOn(tls, 'createSecureContext').mockImplementation((options) => {
      return create(options?.ca === theirs ? { ...options, ca } : options)
    })
    try {
      const redisOptions = { tls: profile as never, lazyConnect: false }
      const client = new Cluster([...cluster.addresses], { lazyConnect: true, redisOptions })
      await using one = over(client)
      for (const name of await names()) await one.mutex(name).run(async () => {})
      expect(client.status).toBe('wait')
    } finally {
      spy.mockRestore()
    }
  })

  it('receives the hostname through SNI', async () => {
    const [node] = cluster.nodes
    const clientHellos: string[] = []
    const gate = createServer((socket) => {
      const further = createConnection(node?.port ?? 0, node?.server.host)
      // The hostname is in the unencrypted TLS ClientHello.
      socket.once('data', (bytes) => clientHellos.push(bytes.toString('latin1')))
      for (const end of [socket, further]) end.on('error', () => {})
      socket.pipe(further).pipe(socket)
    })
    await once(gate.listen(0, '127.0.0.1'), 'listening')
    const { port } = gate.address() as AddressInfo
    try {
      const query = `family=4&ca=${encodeURIComponent(certificates.ca)}`
      const url = `rediss+cluster://localhost:${port}?${query}`
      await using one = await connect(url, PATIENT)
      await one.mutex('job').run(async () => {})
    } finally {
      gate.close()
    }
    expect(clientHellos.length).toBeGreaterThan(0)
    for (const clientHello of clientHellos) expect(clientHello).toContain('localhost')
  })

  it('is rejected if another CA signed its certificate', async () => {
    const made = connect(urlOf(certificates.otherCa), { requestTimeoutMs: 500 })
    await expect(made).rejects.toThrow(/certificate was not accepted/)
  })
})

describe('Sentinels and servers with TLS', () => {
  let group: RunningSentinel
  // Not shared: a second failover would race with the demotion of the first primary.
  beforeEach(async () => {
    group = await startSentinel({ certificates, replicas: 1 })
  })
  afterEach(() => group.stop())

  const urlOf = (file: string): string =>
    `rediss+sentinel://${hostsOf(group)}/${group.name}?ca=${encodeURIComponent(file)}`

  it.each(clientKinds)(
    'hand off a lock before and after a failover through %s',
    async (clientKind) => {
      const open = async (): Promise<Holdfast> => {
        if (clientKind === 'a URL') return await connect(urlOf(certificates.ca), PATIENT)
        const secured = { socket: { tls: true, ca } } as const
        const client = createSentinel({
          name: group.name,
          sentinelRootNodes: group.addresses.map((address) => ({ ...address })),
          nodeClientOptions: secured,
          sentinelClientOptions: secured,
        })
        return over(client)
      }
      await using one = await open()
      await handsOver(one, ['job'])
      const now = await group.failOver()
      // The old primary still grants, until the client learns of the failover.
      await now.call('set', 'holdfast:moved', 'only at the new primary')
      await until(() => one.inspect('moved'), { what: 'the client to follow', timeoutMs: 90_000 })
      await handsOver(one, ['job'])
    },
  )

  it('are rejected if another CA signed their certificates', async () => {
    const made = connect(urlOf(certificates.otherCa), { requestTimeoutMs: 500 })
    await expect(made).rejects.toMatchObject({
      code: 'HOLDFAST_ENGINE_FAILED',
      message: expect.stringMatching(/no Sentinel reported the primary: .*certificate/),
    })
  })
})
