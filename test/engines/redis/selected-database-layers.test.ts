// @module-tag isolated
// @module-tag redis
import { createHoldfast, UnsupportedError } from 'holdfast'
import { quorum } from 'holdfast/quorum'
import { redis } from 'holdfast/redis'
import { configureClient, Mutex } from 'holdfast/redis-semaphore'
import { Redlock } from 'holdfast/redlock'
import { Redis } from 'ioredis'
import { createClient } from 'redis'
import { createSentinel as createSentinel5 } from 'redis5'
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'

type Client = ConstructorParameters<typeof Mutex>[0]

let servers: RunningServer[]
let server: RunningServer
beforeAll(async () => {
  servers = await Promise.all([startServer(), startServer(), startServer()])
  server = servers[0] as RunningServer
})
beforeEach(async () => {
  await Promise.all(servers.map((each) => each.call('flushall')))
  const warning = vi.spyOn(process, 'emitWarning').mockReturnValue()
  return () => warning.mockRestore()
})
afterAll(() => Promise.all(servers.map((each) => each.stop())))

async function movedClient({ host, port }: RunningServer = server) {
  const client = await createClient({ socket: { host, port } }).connect()
  onTestFinished(() => client.destroy())
  await client.select(2)
  return client
}

async function lockKeys(each: RunningServer, database: number): Promise<string> {
  const script = `redis.call('select', ${database}) return redis.call('keys', '*job')`
  return String(await each.call('eval', script, 0))
}

const layers: readonly (readonly [string, (client: Client) => () => Promise<unknown>])[] = [
  [
    'redlock',
    (client) => {
      const redlock = new Redlock([client])
      return () => redlock.acquire(['job'], 60_000)
    },
  ],
  [
    'redis-semaphore',
    (client) => {
      const mutex = new Mutex(client, 'job', { lockTimeout: 60_000, refreshInterval: 0 })
      return () => mutex.tryAcquire()
    },
  ],
]

describe.each(layers)('the %s layer', (_, create) => {
  it('refuses a moved client, and stores nothing', async () => {
    const refused = create(await movedClient())()
    await expect(refused).rejects.toThrow(UnsupportedError)
    await expect(refused).rejects.toThrow(/database 2.*database 0.*configureClient\(\)/)
    expect(await server.cli('info', 'keyspace')).not.toMatch(/^db/m)
  })

  it('locks in the database of configureClient', async () => {
    const client = await movedClient()
    configureClient(client, { database: 0 })
    await create(client)()
    expect(await lockKeys(server, 0)).toMatch(/job$/)
    expect(await lockKeys(server, 2)).toBe('')
  })

  it('follows a select() on ioredis between its early check and the first lock', async () => {
    const client = new Redis({ host: server.host, port: server.port })
    onTestFinished(() => client.disconnect())
    const acquire = create(client)
    await until(async () => (await server.call('dbsize')) === 1, { what: 'the early check' })
    await client.select(2)
    await acquire()
    expect(await lockKeys(server, 2)).toMatch(/job$/)
    expect(await lockKeys(server, 0)).toBe('')
  })

  it('refuses a Sentinel client of node-redis 5 at once', () => {
    const sentinelRootNodes = [{ host: server.host, port: server.port }]
    const client = createSentinel5({ name: 'main', sentinelRootNodes })
    expect(() => create(client)).toThrow(/hides its Sentinels/)
  })
})

describe('a quorum of moved clients', () => {
  it('is refused, and never looks busy', async () => {
    const clients = await Promise.all(servers.map((each) => movedClient(each)))
    const engine = quorum(clients.map((client) => redis(client)))
    await using holdfast = createHoldfast({ engine })
    for (const call of [
      () => engine.whenConnected?.(),
      () => holdfast.mutex('job').tryAcquire(),
      () => new Redlock(clients).acquire(['job'], 60_000),
    ]) {
      await expect(call()).rejects.toThrow(/select\(\) has moved the client to database 2/)
    }
    for (const each of servers) {
      expect([await lockKeys(each, 0), await lockKeys(each, 2)]).toEqual(['', ''])
    }
  })
})
