/** The release of an owned lock takes effect before its call settles, or never. */
import { once } from 'node:events'
import { type AddressInfo, createConnection, createServer, type Socket } from 'node:net'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as sleep } from 'node:timers/promises'
import { type ConnectOptions, connect, type Holdfast, type OwnedLock } from 'holdfast'
import { MongoClient } from 'mongodb'
import mysql from 'mysql2/promise'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import type { Clock } from '../../src/core/contract/clock.ts'
import { systemClock } from '../../src/system/clock.ts'
import { freshName } from '../../src/testing/contract/steps.ts'
import { clients, open } from '../support/clients/holdfasts.ts'
import { behindRelay } from '../support/network/relayed.ts'
import { loadRelease } from '../support/package/release.ts'
import { NEWEST_RELEASE } from '../support/package/releases.ts'
import { startCluster } from '../support/servers/cluster.ts'
import { startMongodb } from '../support/servers/mongodb.ts'
import { startMysql } from '../support/servers/mysql.ts'
import { startPostgres } from '../support/servers/postgres.ts'
import { startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'
import { databases, releasedSchema } from './postgres/databases.ts'
import { sql } from './postgres/recovery/helpers.ts'
import { scratch } from './sqlite/support.ts'

const HOUR_MS = 3_600_000
const PATIENT = { commandTimeoutMs: 20_000, requestTimeoutMs: 30_000 }

type Open = (url: string) => Promise<Holdfast>

async function opened(url: string, options: ConnectOptions = {}): Promise<Holdfast> {
  const holdfast = await connect(url, options)
  onTestFinished(() => holdfast.close())
  return holdfast
}

/** A relay that holds back requests, and can deliver them even after their client has gone. */
async function holdingRelay(target: string) {
  const url = new URL(target)
  const port = Number(url.port)
  const sockets: Socket[] = []
  const held = new Map<Socket, { client: Socket; request: Buffer }>()
  let patterns: string[] = []
  const listener = createServer({ noDelay: true }, (client) => {
    const server = createConnection({ port, host: '127.0.0.1', noDelay: true })
    for (const socket of [client, server]) sockets.push(socket.on('error', () => {}))
    server.on('data', (bytes) => client.write(bytes))
    client.on('close', () => held.has(server) || server.destroy())
    client.on('data', (bytes: Buffer) => {
      if (held.has(server)) return
      if (patterns.some((text) => bytes.includes(text)))
        held.set(server, { client, request: bytes })
      else server.write(bytes)
    })
  })
  await once(listener.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => {
    listener.close()
    for (const socket of sockets) socket.destroy()
  })
  url.port = String((listener.address() as AddressInfo).port)
  return {
    url: url.href,
    hold(text: string): void {
      // MySQL gets Base64, whose text depends on the offset.
      const encoded = [0, 1, 2].map((at) => btoa(text.slice(at, at + 30)))
      patterns = [text, ...encoded]
    },
    whenHeld: () => until(() => held.size > 0, { what: 'the release' }),
    resetClients(): void {
      for (const { client } of held.values()) client.destroy()
    },
    /** Resolves when the server has replied to each request. */
    async deliver(): Promise<void> {
      for (const [server, { request }] of held) {
        server.write(request)
        await once(server, 'data')
      }
    },
  }
}

type HoldingRelay = Awaited<ReturnType<typeof holdingRelay>>

interface Release {
  readonly relay: HoldingRelay
  readonly holdfast: Holdfast
  readonly abort: () => void
}

/** What ends the call while its request is in the network. */
const ENDINGS = {
  timeout: () => {},
  abort: ({ abort }) => abort(),
  reset: ({ relay, abort }) => {
    relay.resetClients()
    abort()
  },
  close: ({ holdfast }) => holdfast.close(),
} satisfies Record<string, (release: Release) => unknown>

/** How the owner relies on the lock again. The short TTLs leave its expiry unchanged. */
const RETURNS = {
  acquire: (lock) => lock.acquire({ ttlMs: HOUR_MS }),
  'short acquire': (lock) => lock.acquire({ ttlMs: 60_000 }),
  'short extend': (lock) => lock.extend({ ttlMs: 60_000 }),
} satisfies Record<string, (lock: OwnedLock) => Promise<unknown>>

/** Resolves to whether Ann still holds the lock after her delayed release has arrived. */
async function survives(
  direct: Holdfast,
  relay: HoldingRelay,
  holdfast: Holdfast,
  ending: keyof typeof ENDINGS,
  use: keyof typeof RETURNS,
): Promise<boolean> {
  const mutex = direct.mutex(freshName())
  const { fence } = await mutex.ownedBy('ann').acquire({ ttlMs: HOUR_MS })
  relay.hold((await direct.inspect(mutex.name))?.holders[0]?.identity as string)
  const stop = new AbortController()
  const releasing = holdfast.mutex(mutex.name).ownedBy('ann').release({ signal: stop.signal })
  const outcome = releasing.catch(() => 'rejected')
  await relay.whenHeld()
  await ENDINGS[ending]({ relay, holdfast, abort: () => stop.abort() })
  expect(await outcome).toBe('rejected')
  expect(await RETURNS[use](mutex.ownedBy('ann'))).toMatchObject({ fence })
  await relay.deliver()
  return (await mutex.ownedBy('bob').tryAcquire()) === null
}

async function expectEachEndingToBeSafe(url: string, direct: Holdfast, openAt: Open = opened) {
  const cases = [
    ['timeout', 'acquire'],
    ['abort', 'short acquire'],
    ['reset', 'short extend'],
    ['close', 'acquire'],
  ] as const
  const results = cases.map(async ([ending, use]) => {
    const relay = await holdingRelay(url)
    return [ending, await survives(direct, relay, await openAt(relay.url), ending, use)]
  })
  expect(await Promise.all(results)).toEqual(cases.map(([ending]) => [ending, true]))
}

/** To an engine, a jump of this clock looks like the opposite step of the server's. */
function steppingClock(): Clock & { stepServer(ms: number): void } {
  let offsetMs = 0
  return {
    now: () => systemClock.now() + offsetMs,
    setTimer: (...args) => systemClock.setTimer(...args),
    stepServer: (ms) => {
      offsetMs -= ms
    },
  }
}

/** Runs `action` once, between the listing and the release. */
function beforeRelease({ runtime: { engine } }: Holdfast, action: () => unknown): void {
  const release = engine.release.bind(engine)
  vi.spyOn(engine, 'release').mockImplementationOnce(async (...args) => {
    await action()
    return await release(...args)
  })
}

interface Server {
  readonly url: string
  readonly direct: Holdfast
}

function describeServer(start: () => Promise<AsyncDisposable & { readonly url: string }>): Server {
  const server = {} as { url: string; direct: Holdfast }
  let running: Awaited<ReturnType<typeof start>>
  beforeAll(async () => {
    running = await start()
    server.url = running.url
    server.direct = await connect(server.url, PATIENT)
  })
  afterAll(async () => {
    await server.direct.close()
    await running[Symbol.asyncDispose]()
  })

  it('does not free a lock that its owner relies on again', () =>
    expectEachEndingToBeSafe(server.url, server.direct))

  it(`does not free it beside ${NEWEST_RELEASE}`, { tags: ['releases', 'full'] }, async () => {
    const released = await loadRelease<{ connect: typeof connect }>(NEWEST_RELEASE, ['index.ts'])
    await using direct = await released.connect(server.url, PATIENT)
    const relay = await holdingRelay(server.url)
    const holdfast = await opened(relay.url)
    expect(await survives(direct, relay, holdfast, 'reset', 'short extend')).toBe(true)
  })

  it("does not free it after the server's clock has stepped back", { tags: ['full'] }, async () => {
    const [relay, clock] = [await holdingRelay(server.url), steppingClock()]
    const holdfast = await opened(relay.url, { clock })
    clock.stepServer(-HOUR_MS)
    expect(await survives(server.direct, relay, holdfast, 'reset', 'acquire')).toBe(true)
  })

  it.each([HOUR_MS, -HOUR_MS])("succeeds if the server's clock steps by %d ms", async (ms) => {
    const [name, clock] = [freshName(), steppingClock()]
    await server.direct.mutex(name).ownedBy('ann').acquire({ ttlMs: HOUR_MS })
    const holdfast = await opened(server.url, { ...PATIENT, clock })
    beforeRelease(holdfast, () => clock.stepServer(ms))
    expect(await holdfast.mutex(name).ownedBy('ann').release()).toBe(true)
    expect(await server.direct.inspect(name)).toBeNull()
  })

  it('succeeds on a slow link, despite a heartbeat', { tags: ['full'] }, async () => {
    const ann = server.direct.mutex(freshName()).ownedBy('ann')
    await ann.acquire({ ttlMs: 60_000 })
    const holdfast = await opened((await behindRelay(server.url, 0, 300)).url)
    beforeRelease(holdfast, () => ann.extend({ ttlMs: HOUR_MS }))
    expect(await holdfast.mutex(ann.name).ownedBy('ann').release()).toBe(true)
    expect(await server.direct.inspect(ann.name)).toBeNull()
  })

  return server
}

/** The release waits inside the server. `block` resolves to a function that lets it continue. */
async function expectBlockedReleaseToBeSafe(
  { url, direct }: Server,
  block: (name: string) => Promise<() => Promise<unknown>>,
): Promise<void> {
  const mutex = direct.mutex(freshName())
  const { fence } = await mutex.ownedBy('ann').acquire({ ttlMs: HOUR_MS })
  const holdfast = await opened(url)
  const stop = new AbortController()
  let unblock!: () => Promise<unknown>
  beforeRelease(holdfast, async () => {
    unblock = await block(mutex.name)
    stop.abort('stop')
  })
  const releasing = holdfast.mutex(mutex.name).ownedBy('ann').release({ signal: stop.signal })
  await expect(releasing).rejects.toBe('stop')
  await unblock()
  // This call queues behind a release that is still pending.
  await holdfast.inspect(mutex.name)
  expect(await mutex.ownedBy('ann').extend()).toMatchObject({ fence })
  expect(await mutex.ownedBy('bob').tryAcquire()).toBeNull()
}

describe('a late release on Redis', { tags: ['redis'] }, () => {
  const server = describeServer(startServer)

  it.for(clients)('does not free the lock through %s', { tags: ['full'] }, (kind) =>
    expectEachEndingToBeSafe(server.url, server.direct, async (url) => {
      const user = await open(kind, { port: Number(new URL(url).port) })
      onTestFinished(() => user[Symbol.asyncDispose]())
      return user.holdfast
    }),
  )

  it("does not free the lock with afterFailover: 'grant'", { tags: ['full'] }, () =>
    expectEachEndingToBeSafe(server.url, server.direct, (url) =>
      opened(url, { afterFailover: 'grant' }),
    ),
  )

  it('does not free the lock on a Cluster', { tags: ['full'] }, async () => {
    await using cluster = await startCluster({ primaries: 1 })
    await using direct = await connect(cluster.url, PATIENT)
    const relay = await holdingRelay(cluster.url)
    await cluster.call('any', 'CONFIG', 'SET', 'cluster-announce-port', new URL(relay.url).port)
    await using holdfast = await connect(relay.url)
    await cluster.call('any', 'CONFIG', 'SET', 'cluster-announce-port', 0)
    expect(await survives(direct, relay, holdfast, 'reset', 'short extend')).toBe(true)
  })
})

describe('a late release on PostgreSQL', { tags: ['postgresql'] }, () => {
  const server = describeServer(startPostgres)

  it("does not free the lock after waiting for the lock's row", { tags: ['full'] }, () =>
    expectBlockedReleaseToBeSafe(server, async (name) => {
      const client = new pg.Client(server.url)
      await client.connect()
      await client.query('BEGIN')
      await client.query('SELECT FROM holdfast.lock WHERE name = $1 FOR UPDATE', [name])
      return () => client.end()
    }),
  )
})

describe('a late release on an old PostgreSQL schema', { tags: ['postgresql', 'full'] }, () => {
  const cluster = databases()

  it.each([5, 6, 7])('does not free the lock in version %d', async (version) => {
    const [url, role] = [await cluster.database('late'), await cluster.user('app')]
    // This role cannot upgrade the schema.
    await sql(
      url(),
      `${releasedSchema(version)}; GRANT USAGE ON SCHEMA holdfast TO ${role};
      GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO ${role}`,
    )
    const [direct, relay] = [await opened(url(role), PATIENT), await holdingRelay(url(role))]
    expect(await survives(direct, relay, await opened(relay.url), 'reset', 'acquire')).toBe(true)
    const ann = direct.mutex('a').ownedBy('ann')
    await ann.acquire({ ttlMs: HOUR_MS })
    expect([await ann.release(), await direct.inspect('a')]).toEqual([true, null])
  })
})

it('does not free a lock on SQLite after waiting for the file', { tags: ['full'] }, async () => {
  using file = scratch()
  const url = `sqlite:${file.path}`
  await using direct = await connect(url, PATIENT)
  await expectBlockedReleaseToBeSafe({ url, direct }, async () => {
    const database = new DatabaseSync(file.path, { timeout: 20_000 })
    database.exec('BEGIN IMMEDIATE')
    return async () => database.close()
  })
})

describe('a late release on MySQL', { tags: ['mysql', 'full'] }, () => {
  const server = describeServer(async () => {
    const running = await startMysql()
    // The relay must read the requests.
    const url = `${running.url}?ssl-mode=DISABLED`
    return { url, [Symbol.asyncDispose]: () => running[Symbol.asyncDispose]() }
  })

  it("does not free the lock after waiting for the lock's row", () =>
    expectBlockedReleaseToBeSafe(server, async (name) => {
      const connection = await mysql.createConnection(server.url.replace(/\?.*/, ''))
      await connection.query('BEGIN')
      await connection.query('SELECT 1 FROM holdfast_lock WHERE name = ? FOR UPDATE', [name])
      return () => connection.end()
    }))
})

describe('a late release on MongoDB', { tags: ['mongodb', 'full'] }, () => {
  const server = describeServer(async () => {
    const running = await startMongodb()
    // The driver would otherwise discover the member's address, and bypass the relay.
    const url = `mongodb://${running.members[0]?.host}/app?directConnection=true`
    return { url, [Symbol.asyncDispose]: () => running[Symbol.asyncDispose]() }
  })

  // The server reads its clock before it waits, so this request counts as punctual.
  it('does not free the lock if it arrives in time, and then waits for a backup', async () => {
    const mutex = server.direct.mutex(freshName())
    const { fence } = await mutex.ownedBy('ann').acquire({ ttlMs: HOUR_MS })
    const relay = await holdingRelay(server.url)
    const holdfast = await opened(relay.url)
    relay.hold((await server.direct.inspect(mutex.name))?.holders[0]?.identity as string)
    await using client = await MongoClient.connect(server.url)
    const stop = new AbortController()
    const releasing = holdfast.mutex(mutex.name).ownedBy('ann').release({ signal: stop.signal })
    const outcome = releasing.catch(() => 'rejected')
    await relay.whenHeld()
    stop.abort()
    await Promise.all([client.db('admin').command({ fsync: 1, lock: true }), sleep(1200)])
    const delivered = relay.deliver()
    expect(await outcome).toBe('rejected')
    await client.db('admin').command({ fsyncUnlock: 1 })
    await delivered
    expect(await mutex.ownedBy('ann').extend()).toMatchObject({ fence })
  })
})
