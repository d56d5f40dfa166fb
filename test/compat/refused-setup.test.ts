// @module-tag mocks
// @module-tag redis
import { Redis } from 'ioredis'
import { createClient, createCluster } from 'redis'
import { createCluster as createCluster5, createSentinel as createSentinel5 } from 'redis5'
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { importRecipe } from '../docs/recipe.ts'
import { loadRelease } from '../support/package/release.ts'
import { NEWEST_RELEASE } from '../support/package/releases.ts'
import { startCluster } from '../support/servers/cluster.ts'
import { type RunningServer, startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'
import { failure } from './fixture.ts'

const REMEDY = /\+info.*afterFailover: 'grant'.*configureClient/
const GRANT = { afterFailover: 'grant' } as const
const ONCE = { retryCount: 0 }

let servers: [RunningServer, ...RunningServer[]]
let semaphores: typeof import('../../src/compat/redis-semaphore/index.ts')
let { configureClient, ExecutionError, Redlock } = await import('../../src/compat/redlock/index.ts')
let logged: string[] = []
process.on('warning', ({ message }) => logged.push(message))

beforeAll(async () => {
  const start = () =>
    startServer({ args: ['--user', 'hidden', 'on', '>pw', '~*', '&*', '+@all', '-@dangerous'] })
  servers = await Promise.all([start(), start(), start()])
})
afterAll(() => Promise.all(servers.map((server) => server.stop())))
beforeEach(async () => {
  logged = []
  // A copy of the package logs each refusal once an hour.
  vi.resetModules()
  semaphores = await import('../../src/compat/redis-semaphore/index.ts')
  ;({ configureClient, ExecutionError, Redlock } = await import(
    '../../src/compat/redlock/index.ts'
  ))
  await Promise.all(servers.map((server) => server.call('flushall')))
})

function clientOf(user: 'hidden' | 'default', { port } = servers[0]): Redis {
  const login = user === 'hidden' ? { username: user, password: 'pw' } : {}
  const client = new Redis({
    port,
    host: '127.0.0.1',
    lazyConnect: true,
    enableReadyCheck: false,
    ...login,
  })
  onTestFinished(() => client.disconnect())
  return client
}

const hiddenClients = (count: number): Redis[] =>
  servers.slice(0, count).map((server) => clientOf('hidden', server))
const refusals = (): string[] => logged.filter((text) => /cannot lock with a client/.test(text))
const untilLogged = () => until(() => refusals().length > 0, { what: 'the warning' })
const connectionCount = async (): Promise<number> =>
  (await servers[0].cli('client', 'list')).trim().split('\n').length

describe('a server that hides its identity', () => {
  it.each<[string, () => Promise<unknown>]>([
    ['Redlock', () => new Redlock(hiddenClients(1)).acquire(['a'], 60_000)],
    ['Redlock on a quorum', () => new Redlock(hiddenClients(3)).acquire(['a', 'b'], 60_000)],
    ['Mutex', () => new semaphores.Mutex(clientOf('hidden'), 'a').tryAcquire()],
    ['Semaphore', () => new semaphores.Semaphore(clientOf('hidden'), 'a', 2).tryAcquire()],
    ['RedlockMutex', () => new semaphores.RedlockMutex(hiddenClients(3), 'a').tryAcquire()],
  ])('does not look busy to %s, and is logged once', async (_, lock) => {
    for (const error of [await failure(lock()), await failure(lock())]) {
      expect(error).not.toBeInstanceOf(ExecutionError)
      expect(error.message).toMatch(REMEDY)
    }
    await untilLogged()
    expect(refusals()).toEqual([expect.stringMatching(REMEDY)])
    const keys = await Promise.all(servers.map((server) => server.cli('keys', '*')))
    // A quorum registers its list of nodes before its first call.
    expect(
      keys
        .join('\n')
        .split('\n')
        .filter((key) => key && !key.includes('quorum')),
    ).toEqual([])
  })

  it.each(['before', 'after'])(
    'is logged without a lock call, if the client connects %s the Redlock is created',
    async (order) => {
      const client = clientOf('hidden')
      if (order === 'before') await client.connect()
      void new Redlock([client])
      if (order === 'after') await client.connect()
      await untilLogged()
      expect(await servers[0].call('dbsize')).toBe(0)
    },
  )

  it('is logged without a claim that calls fail, if it is one node of a quorum', async () => {
    const clients = servers.map((each, index) => clientOf(index ? 'default' : 'hidden', each))
    const redlock = new Redlock(clients)
    await clients[0]?.connect()
    await untilLogged()
    await redlock.acquire(['a'], 60_000)
    expect(refusals()).toEqual([expect.stringMatching(/While that lasts.*unless.*quorum/)])
  })

  it('leaves an outage of another node an ExecutionError', async () => {
    const gone = await startServer()
    await gone.stop()
    const others = [clientOf('default', servers[1]), clientOf('default', gone)]
    const redlock = new Redlock([clientOf('hidden'), ...others], ONCE)
    expect(await failure(redlock.acquire(['a'], 60_000))).toBeInstanceOf(ExecutionError)
  })

  it("locks with the guide's recipe", async () => {
    vi.stubGlobal('client', clientOf('hidden'))
    onTestFinished(() => void vi.unstubAllGlobals())
    const { redlock } = await importRecipe('configureRedlock', {
      'const redlock': 'export const redlock',
    })
    expect(await redlock.using(['a'], 60_000, async () => 'done')).toBe('done')
    expect(refusals()).toEqual([])
  })

  it(`locks after configureClient, and excludes ${NEWEST_RELEASE}`, {
    tags: ['releases'],
  }, async () => {
    const released = await loadRelease<{ Redlock: typeof Redlock }>(NEWEST_RELEASE, [
      'compat/redlock/index.ts',
    ])
    const client = clientOf('hidden')
    semaphores.configureClient(client, GRANT)
    const [old, current] = [new released.Redlock([clientOf('hidden')]), new Redlock([client])]
    for (const [holder, other] of [
      [old, current],
      [current, old],
    ] as const) {
      const lock = await holder.acquire(['a'], 60_000)
      await expect(other.acquire(['a'], 60_000, ONCE)).rejects.toMatchObject({
        name: 'ExecutionError',
      })
      await lock.release()
    }
    expect(refusals()).toEqual([])
  })
})

describe('a Cluster', () => {
  let cluster: Awaited<ReturnType<typeof startCluster>>
  beforeAll(async () => {
    const user = (name: string) => ['--user', name, 'on', '>pw', '~*', '&*', '+@all']
    cluster = await startCluster({
      primaries: 2,
      args: [...user('app'), ...user('hidden'), '-info'],
    })
  })
  afterAll(() => cluster.stop())

  async function clusterClient(username: string, create = createCluster) {
    const { port } = await cluster.primaryOf('a')
    const rootNodes = [{ url: `redis://127.0.0.1:${port}` }]
    const client = create({ rootNodes, defaults: { username, password: 'pw' } })
    onTestFinished(() => void (client.isOpen && client.destroy()))
    return client
  }

  it.each([
    [6, createCluster],
    [5, createCluster5 as unknown as typeof createCluster],
  ])('that is hidden is logged when a client of node-redis %i connects', async (_, create) => {
    const client = await clusterClient('hidden', create)
    void new Redlock([client])
    await client.connect()
    await untilLogged()
  })

  it('with one hidden shard does not look busy after the other has worked', async () => {
    const { server } = await cluster.primaryOf('b')
    await server.call('acl', 'setuser', 'app', '-info')
    const client = await clusterClient('app')
    const redlock = new Redlock([client])
    await client.connect()
    await redlock.acquire(['a'], 60_000)
    const errors = await Promise.all([
      failure(redlock.acquire(['b'], 60_000)),
      failure(redlock.acquire(['{b}2'], 60_000, { retryCount: -1 })),
      failure(new semaphores.Mutex(client, '{b}3').tryAcquire()),
    ])
    for (const error of errors)
      expect(error).toMatchObject({ name: 'EngineError', message: expect.stringMatching(REMEDY) })
    await untilLogged()
    expect([refusals().length, await server.call('dbsize')]).toEqual([1, 0])
  })
})

it('logs a Sentinel client of node-redis 5, with a remedy that the layers have', async () => {
  const sentinelRootNodes = [{ host: '127.0.0.1', port: servers[0].port }]
  const client = createSentinel5({ name: 'main', sentinelRootNodes })
  expect(() => new semaphores.Mutex(client, 'a')).toThrow(TypeError)
  await untilLogged()
  expect(refusals()).toEqual([expect.stringMatching(/hides its Sentinels.*node-redis 6.*ioredis/)])
})

describe('select()', () => {
  it('is refused and logged on a node-redis client', async () => {
    const client = await createClient({ url: servers[0].url }).connect()
    onTestFinished(() => client.destroy())
    await client.select(2)
    const redlock = new Redlock([client])
    await untilLogged()
    const error = await failure(redlock.acquire(['a'], 60_000))
    expect(error).toMatchObject({
      name: 'UnsupportedError',
      message: expect.stringMatching(/database 2/),
    })
    expect([refusals().length, await servers[0].call('exists', 'a')]).toEqual([1, 0])
  })

  it('is followed on an ioredis client until its first lock call', async () => {
    const client = clientOf('default')
    await client.connect()
    const redlock = new Redlock([client])
    await until(async () => (await servers[0].call('dbsize')) === 1, { what: 'the early check' })
    await client.select(2)
    await redlock.acquire(['a'], 60_000)
    expect([await client.exists('a'), logged]).toEqual([1, []])
  })
})

it('checks a healthy server silently, closes that connection, and leaves a lazy client alone', async () => {
  const [lazy, client] = [clientOf('default'), clientOf('default')]
  await client.connect()
  const before = await connectionCount()
  void new Redlock([lazy])
  void new Redlock([client])
  await until(async () => (await servers[0].call('dbsize')) === 1, { what: 'the recovery record' })
  await until(async () => (await connectionCount()) <= before, { what: 'the end of the check' })
  expect([lazy.status, logged]).toEqual(['wait', []])
})

describe('configureClient', () => {
  it('selects the database of the locks', async () => {
    const client = clientOf('default')
    configureClient(client, { database: 3 })
    await new Redlock([client]).acquire(['a'], 60_000)
    expect(await servers[0].cli('info', 'keyspace')).toMatch(/^# Keyspace\s+db3:\S+\s*$/)
  })

  it.each<[unknown, RegExp]>([
    [undefined, /options must be an object/],
    [{ afterFailover: true }, /afterFailover must be 'wait' or 'grant'/],
    [{ database: -1 }, /database/],
    [{ database: '1' }, /database/],
    [{ db: 1 }, /Unknown option "db".*afterFailover, database/],
  ])('rejects %j, and can then be called again', (options, message) => {
    const client = clientOf('default')
    expect(() => configureClient(client, options as never)).toThrow(message)
    configureClient(client, GRANT)
  })

  it('rejects anything but one client', () => {
    for (const client of [undefined, 'redis://localhost', {}, [clientOf('default')]])
      expect(() => configureClient(client as never, GRANT)).toThrow(TypeError)
  })

  it('can be repeated, but cannot change the options of a client in use', () => {
    const [configured, used] = [clientOf('default'), clientOf('default')]
    configureClient(configured, GRANT)
    for (const client of [configured, used]) void new Redlock([client])
    configureClient(configured, GRANT)
    expect(() => configureClient(configured, { database: 1 })).toThrow(/before you create/)
    expect(() => configureClient(used, GRANT)).toThrow(/before you create/)
  })

  it('applies to another copy of the package', async () => {
    const client = clientOf('hidden')
    configureClient(client, GRANT)
    vi.resetModules()
    const copy = await import('../../src/compat/redlock/index.ts')
    expect(copy.Redlock).not.toBe(Redlock)
    await new copy.Redlock([client]).acquire(['a'], 60_000)
  })
})
