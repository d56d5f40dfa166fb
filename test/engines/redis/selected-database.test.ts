// @module-tag redis
import { connect, createHoldfast, EngineError, type Holdfast, UnsupportedError } from 'holdfast'
import { type RedisClient, redis } from 'holdfast/redis'
import { Redis } from 'ioredis'
import { Redis as Redis5 } from 'ioredis5'
import { createClient, RESP_TYPES } from 'redis'
import { createClient as createClient5 } from 'redis5'
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest'
import { GlideClient } from '../../support/clients/glide.ts'
import { loadRelease } from '../../support/package/release.ts'
import { NEWEST_RELEASE } from '../../support/package/releases.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'

type Client = RedisClient & { select(database: number): Promise<unknown> }

let released: { connect: typeof connect } | undefined
let server: RunningServer
beforeAll(async () => {
  server = await startServer()
  await server.call('acl', 'setuser', 'plain', 'on', '>pw', '~*', '&*', '+@all', '-client|info')
})
beforeEach(async () => {
  await server.call('flushall')
  await server.call('config', 'resetstat')
})
afterAll(() => server.stop())

const urlOf = (database: number): string => `redis://${server.host}:${server.port}/${database}`
const lazily = (client: RedisClient): Holdfast => createHoldfast({ engine: redis(client) })
const databasesWithKeys = async (): Promise<string[]> =>
  (await server.cli('info', 'keyspace')).match(/^db\d+/gm) ?? []

async function clientInfoCalls(): Promise<number> {
  const stats = await server.cli('info', 'commandstats')
  const [, calls = 0, rejected = 0] =
    /client\|info:calls=(\d+).*rejected_calls=(\d+)/.exec(stats) ?? []
  return Number(calls) + Number(rejected)
}

function unopened(options: object = {}, create = createClient) {
  const client = create({ url: urlOf(0), ...options })
  onTestFinished(() => void (client.isOpen && client.destroy()))
  return client
}

function ioredis(Class = Redis): Redis {
  const client = new Class(urlOf(0))
  onTestFinished(() => client.disconnect())
  return client
}

async function glide(): Promise<Client> {
  const addresses = [{ host: server.host, port: server.port }]
  const client = await GlideClient.createClient({ addresses, requestTimeout: 10_000 })
  onTestFinished(() => client.close())
  return client
}

const version5 = createClient5 as unknown as typeof createClient
const nodeRedisVersions = [
  ['node-redis 6', createClient],
  ['node-redis 5', version5],
] as const
/** Holdfast cannot follow their `select()`, even before it connects. */
const opaque: readonly (readonly [string, () => Promise<Client>])[] = [
  ['node-redis 6', () => unopened().connect()],
  ['node-redis 5', () => unopened({}, version5).connect()],
  ['GLIDE', glide],
]
const all: typeof opaque = [
  ...opaque,
  ['ioredis 6', async () => ioredis()],
  ['ioredis 5', async () => ioredis(Redis5 as unknown as typeof Redis)],
]

async function expectRefusal(call: Promise<unknown>): Promise<void> {
  await expect(call).rejects.toThrow(UnsupportedError)
  await expect(call).rejects.toThrow(/to database 2, .* in database 0\. Set the option database/)
}

async function expectLocksIn(database: number, holdfast: Holdfast): Promise<void> {
  await using other = await connect(urlOf(database))
  await using lease = await holdfast.mutex('job').tryAcquire()
  expect(lease).not.toBeNull()
  expect(await other.mutex('job').tryAcquire()).toBeNull()
}

describe.each(opaque)('a select() on %s before Holdfast connects', (_, open) => {
  it('is refused by connect, and nothing is stored', async () => {
    const client = await open()
    await client.select(2)
    await expectRefusal(connect(client))
    expect(await databasesWithKeys()).toEqual([])
  })

  it('is refused by every kind of call on a lazy engine, and nothing is stored', async () => {
    const client = await open()
    await client.select(2)
    await using holdfast = lazily(client)
    const work = (): never => expect.unreachable()
    await Promise.all(
      [
        holdfast.mutex('a').run(work),
        holdfast.mutex('a').tryAcquire(),
        holdfast.semaphore('b', { capacity: 2 }).acquire(),
        holdfast.once('c', work),
        holdfast.election('d').lead(work),
        holdfast.mutex('e').ownedBy('owner').tryAcquire(),
      ].map(expectRefusal),
    )
    expect(await databasesWithKeys()).toEqual([])
  })

  it('is accepted with the option database, which sends nothing on the client', async () => {
    const client = await open()
    await client.select(2)
    await using holdfast = await connect(client, { database: 2 })
    await expectLocksIn(2, holdfast)
    expect(await clientInfoCalls()).toBe(0)
  })
})

describe.each(all)('a select() on %s after connect', (_, open) => {
  it('is refused until the client returns, and replays no result of another application', async () => {
    await using staging = await connect(urlOf(0))
    await staging.once('invoice', () => 'staging')
    const client = await open()
    await using holdfast = await connect(client)
    await client.select(2)
    await expectRefusal(holdfast.once('invoice', () => 'production'))
    await expectRefusal(holdfast.mutex('job').acquire())
    expect(await staging.inspect('job')).toBeNull()
    expect(await databasesWithKeys()).toEqual(['db0'])
    await client.select(0)
    await expectLocksIn(0, holdfast)
  })

  it('changes nothing after the first call', async () => {
    const client = await open()
    await using holdfast = await connect(client)
    await holdfast.mutex('first').run(() => {})
    await client.select(2)
    await expectLocksIn(0, holdfast)
    expect(await clientInfoCalls()).toBeLessThanOrEqual(2)
  })

  it(`excludes ${NEWEST_RELEASE} with the advised option`, { tags: ['releases'] }, async () => {
    released ??= await loadRelease<{ connect: typeof connect }>(NEWEST_RELEASE, ['index.ts'])
    const [oldClient, newClient] = [await open(), await open()]
    await using old = await released.connect(oldClient)
    await using holdfast = await connect(newClient, { database: 0 })
    await Promise.all([oldClient.select(2), newClient.select(2)])
    for (const [holder, other] of [
      [old, holdfast],
      [holdfast, old],
    ] as const) {
      await holder.mutex('job').run(async () => {
        expect(await other.mutex('job').tryAcquire()).toBeNull()
      })
    }
    await old.once('invoice', () => 'old')
    expect(await holdfast.once('invoice', () => 'new')).toBe('old')
  })
})

it('follows a select() on ioredis before Holdfast connects', async () => {
  const client = ioredis()
  await using holdfast = lazily(client)
  await client.select(2)
  await expectLocksIn(2, holdfast)
})

describe.each(nodeRedisVersions)('a client of %s', (_, create) => {
  type NodeRedis = ReturnType<typeof unopened>
  const block = (client: NodeRedis): void => void client.blPop('list', 0).catch(() => {})
  const states: readonly (readonly [string, object, (client: NodeRedis) => unknown])[] = [
    ['is blocked', {}, block],
    ['is subscribed', { RESP: 2 }, (client) => client.subscribe('news', () => {})],
    ['may not call CLIENT INFO', { username: 'plain', password: 'pw' }, () => {}],
    ['has a name like a database', { name: 'app-db=7' }, () => {}],
    [
      'maps replies to buffers',
      { RESP: 3, commandOptions: { typeMapping: { [RESP_TYPES.VERBATIM_STRING]: Buffer } } },
      () => {},
    ],
  ]

  it.each(states)('that %s works, and is refused if it has moved', async (_, options, enter) => {
    const client = await unopened(options, create).connect()
    const moved = await unopened(options, create).connect()
    await moved.select(2)
    await Promise.all([enter(client), enter(moved)])
    await expectRefusal(connect(moved))
    expect(await databasesWithKeys()).toEqual([])
    await using holdfast = await connect(client)
    for (let round = 0; round < 3; round++) await expectLocksIn(0, holdfast)
    expect(await clientInfoCalls()).toBeLessThanOrEqual(3)
  })

  it('is refused if its select() is still queued', async () => {
    const client = unopened({}, create)
    await client.connect()
    const selecting = client.select(2)
    await using holdfast = lazily(client)
    await expectRefusal(holdfast.mutex('job').acquire())
    await selecting
  })

  it('is checked once it is open, if the first call came earlier', async () => {
    const client = unopened({}, create)
    await using holdfast = await connect(client)
    await expectLocksIn(0, holdfast)
    expect(client.isOpen).toBe(false)
    await client.connect()
    await client.select(2)
    await expectRefusal(holdfast.mutex('job').acquire())
  })

  it('gets one request while it is blocked, and its late reply counts', async () => {
    const client = await unopened({}, create).connect()
    block(client)
    const selecting = client.select(2)
    await using holdfast = lazily(client)
    await using another = lazily(client)
    await expectLocksIn(0, another)
    const lease = await holdfast.mutex('held').acquire()
    await server.call('rpush', 'list', 'item')
    await selecting
    await client.ping()
    expect(await clientInfoCalls()).toBe(1)
    await expectRefusal(holdfast.mutex('job').acquire())
    await lease.renew()
    expect(await lease.release()).toBe(true)
  })

  it('can be closed after the server has stopped replying', async () => {
    const client = await unopened({}, create).connect()
    const limits = { commandTimeoutMs: 300, connectTimeoutMs: 300, requestTimeoutMs: 300 }
    await using holdfast = await connect(client, limits)
    server.pause()
    try {
      const calls = [
        holdfast.mutex('job').tryAcquire(),
        holdfast.once('invoice', () => {}),
        connect(client, limits),
      ]
      await Promise.all(calls.map((call) => expect(call).rejects.toThrow(EngineError)))
      let isClosed = false
      void client.close().then(() => (isClosed = true))
      await until(() => isClosed, { what: 'close() to return' })
    } finally {
      server.resume()
    }
  })

  it('may select any database later, if it was still connecting at the first call', async () => {
    const client = unopened({}, create)
    const connecting = client.connect()
    await using holdfast = lazily(client)
    await holdfast.mutex('first').run(() => {})
    await connecting
    await client.select(2)
    await expectLocksIn(0, holdfast)
  })

  it('is refused if it selects as soon as it has connected, during the first call', async () => {
    const client = unopened({}, create)
    const starting = client.connect().then(() => client.select(2))
    await using holdfast = lazily(client)
    await Promise.allSettled([starting, holdfast.mutex('first').run(() => {})])
    await expectRefusal(holdfast.mutex('job').acquire())
  })

  it('keeps its WATCH', async () => {
    const client = await unopened({}, create).connect()
    await client.watch('balance')
    await using holdfast = await connect(client)
    await expectLocksIn(0, holdfast)
    await server.call('set', 'balance', 1)
    await expect(client.multi().set('balance', '2').exec()).rejects.toThrow(/watched keys/)
  })

  it('may have its database as a string', async () => {
    const socket = { host: server.host, port: server.port }
    const client = await unopened({ url: undefined, socket, database: '2' }, create).connect()
    await using holdfast = await connect(client)
    await expectLocksIn(2, holdfast)
  })

  it('is refused if it is still connecting, with a select() in its offline queue', async () => {
    const client = unopened({}, create)
    const starting = Promise.all([client.connect(), client.select(2)])
    await using holdfast = lazily(client)
    const first = holdfast.mutex('job').run(() => {})
    // On a slow machine, the first call may not wait long enough for the client.
    await Promise.allSettled([starting, first])
    await expectRefusal(holdfast.mutex('job').acquire())
  })

  it('is checked again if it was disconnected at the first call', async () => {
    // Only Holdfast has the right password, so the client keeps reconnecting.
    await server.call('acl', 'setuser', 'late', 'reset', 'on', '>other', '~*', '&*', '+@all')
    const socket = { reconnectStrategy: 20 }
    const client = unopened({ username: 'late', password: 'pw', socket }, create)
    client.on('error', () => {})
    client.connect().catch(() => {})
    await using holdfast = await connect(client, { password: 'other' })
    await expectLocksIn(0, holdfast)
    await server.call('acl', 'setuser', 'late', '>pw')
    await until(() => client.isReady, { what: 'the client to connect' })
    await client.select(2)
    // Nothing was left in its offline queue, where it would keep close() waiting.
    expect(await clientInfoCalls()).toBe(0)
    await expectRefusal(holdfast.mutex('job').acquire())
  })
})
