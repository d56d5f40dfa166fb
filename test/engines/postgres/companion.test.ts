// @module-tag postgresql
import { connect, type Holdfast } from 'holdfast'
import { postgresSchema } from 'holdfast/postgres'
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { loadRelease } from '../../support/package/release.ts'
import { NEWEST_RELEASE } from '../../support/package/releases.ts'
import { until } from '../../support/until.ts'
import { type Database, databases, handOver, openClient } from './databases.ts'

const cluster = databases()

function poolFor(database: Database, options: pg.PoolConfig = {}): pg.Pool {
  const pool = new pg.Pool({ connectionString: database(), ...options })
  onTestFinished(() => (pool.ending ? undefined : pool.end()))
  return pool
}

async function connectionsTo({ databaseName }: Database): Promise<number> {
  const { rows } = await cluster.owner.query(
    "SELECT count(*)::int FROM pg_stat_activity WHERE datname = $1 AND backend_type = 'client backend'",
    [databaseName],
  )
  return rows[0].count
}

/** Enough statements at once to need every connection that an instance may open. */
function burst(holdfast: Holdfast): Promise<unknown> {
  return Promise.all(Array.from({ length: 20 }, (_, key) => holdfast.once(`key:${key}`, () => key)))
}

/** A machine that stalls must not make Holdfast replace a connection. */
const PATIENT = { commandTimeoutMs: 60_000, requestTimeoutMs: 60_000 }

describe('the connections beside a pool', () => {
  it.each([
    [20, 5],
    [2, 2],
    [1, 1],
  ])('with max: %i, are up to %i and a listener, for all instances', async (max, limit) => {
    const database = await cluster.database('count')
    const pool = poolFor(database, { max, idleTimeoutMillis: 0 })
    let logins = 0
    pool.on('connect', () => void (logins += 1))
    const instances: Holdfast[] = []
    for (let index = 0; index < 6; index++) {
      const commandTimeoutMs = PATIENT.commandTimeoutMs + index
      instances.push(await connect(pool, { ...PATIENT, commandTimeoutMs, namespace: `n${index}` }))
    }
    await Promise.all(instances.flatMap((one) => [burst(one), handOver(one)]))
    await until(async () => (await cluster.listeners(database)) === 1, { what: 'the listener' })
    // The last one is reserved for renewals.
    expect([Math.max(1, limit - 1), limit]).toContain(logins)
    expect(await connectionsTo(database)).toBe(logins + 1)
    expect(pool.totalCount).toBe(0)
    await Promise.all(instances.map((one) => one.close()))
  })

  it('need no login for an instance per request', async () => {
    const pool = poolFor(await cluster.database('request'), { idleTimeoutMillis: 0 })
    let logins = 0
    pool.on('connect', () => void (logins += 1))
    for (let request = 0; request < 20; request++) {
      await using holdfast = await connect(pool, PATIENT)
      expect(await holdfast.inspect('stock')).toBeNull()
    }
    expect(logins).toBe(1)
  })

  it('close with the pool, even through a method that was bound earlier', async () => {
    const database = await cluster.database('end')
    const pool = poolFor(database, { idleTimeoutMillis: 0 })
    const end = pool.end.bind(pool)
    const open = new Set<unknown>()
    pool.on('connect', (client) => open.add(client)).on('remove', (client) => open.delete(client))
    await using holdfast = await connect(pool)
    await handOver(holdfast)
    await until(async () => (await cluster.listeners(database)) === 1, { what: 'the listener' })
    await end()
    await until(async () => (await connectionsTo(database)) + open.size === 0, {
      what: 'every connection to close',
    })
    const closed = { transient: false, message: expect.stringContaining('the client was closed') }
    await expect(holdfast.mutex('a').acquire()).rejects.toMatchObject(closed)
    await expect(connect(pool)).rejects.toMatchObject(closed)
    expect(await connectionsTo(database)).toBe(0)
  })

  it('are not opened for a pool that has ended', async () => {
    const pool = poolFor(await cluster.database('ended'))
    await pool.end()
    await expect(connect(pool)).rejects.toThrow('the client was closed')
  })

  it("keep serving an instance's queued calls when another one closes", async () => {
    const database = await cluster.database('closing')
    const pool = poolFor(database, { max: 1 })
    const [staying, leaving] = [await connect(pool, PATIENT), await connect(pool, PATIENT)]
    const calls = (holdfast: Holdfast) => Array.from({ length: 10 }, () => holdfast.inspect('a'))
    const [cancelled, kept] = [Promise.allSettled(calls(leaving)), Promise.all(calls(staying))]
    await leaving.close()
    expect(await kept).toEqual(Array(10).fill(null))
    await Promise.all([cancelled, staying.close()])
  })

  it("log in with the pool's current settings", async () => {
    const [before, after] = [await cluster.user('before'), await cluster.user('after')]
    const { databaseName } = await cluster.database('rotated')
    await cluster.owner.query(`ALTER ROLE ${before} SUPERUSER; ALTER ROLE ${after} SUPERUSER`)
    const { port } = cluster.server
    const settings = { host: '127.0.0.1', port, database: databaseName, user: before }
    const pool = new pg.Pool(settings)
    onTestFinished(() => pool.end())
    await using holdfast = await connect(pool)
    pool.options.user = after
    await cluster.owner.query(`ALTER ROLE ${before} NOLOGIN;
      SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = '${before}'`)
    expect(await holdfast.mutex('a').run(() => 'ran')).toBe('ran')
  })

  it(`exclude an instance of ${NEWEST_RELEASE} on the same pool`, {
    tags: ['releases'],
  }, async () => {
    const pool = poolFor(await cluster.database('release'))
    const released = await loadRelease<{ connect: typeof connect }>(NEWEST_RELEASE, ['index.ts'])
    await using old = await released.connect(pool)
    await using current = await connect(pool)
    for (const [holder, rival] of [
      [old, current],
      [current, old],
    ] as const) {
      await holder
        .mutex('a')
        .run(async () => expect(await rival.mutex('a').tryAcquire()).toBeNull())
      expect(await holder.once('paid', () => (holder === old ? 'old' : 'current'))).toBe('old')
    }
  })
})

type Hook = (client: pg.ClientBase) => Promise<unknown>

const HOOKS: Record<string, (database: Database, hook: Hook, url?: string) => pg.Pool> = {
  'a connect listener': (database, hook, connectionString = database()) =>
    poolFor(database, { connectionString }).on('connect', (client) => void hook(client)),
  onConnect: (database, onConnect, connectionString = database()) =>
    poolFor(database, { connectionString, onConnect: onConnect as () => never }),
  verify: (database, hook, connectionString = database()) =>
    poolFor(database, {
      connectionString,
      verify: (client: pg.ClientBase, done: () => void) => void hook(client).then(() => done()),
    } as pg.PoolConfig),
}

describe.each(Object.entries(HOOKS))('%s of the pool', (_, poolWith) => {
  it('can switch the role, also in a transaction that it commits', async () => {
    const database = await cluster.database('role')
    await (await openClient(database())).query(postgresSchema())
    const login = await cluster.user('login')
    await cluster.owner.query(`ALTER ROLE ${login} NOINHERIT; GRANT holdfast TO ${login}`)
    const hook: Hook = async (client) => {
      for (const text of ['BEGIN', 'SET ROLE holdfast', 'COMMIT']) await client.query(text)
    }
    await using holdfast = await connect(poolWith(database, hook, database(login)))
    await holdfast.once('paid', () => 'first')
    await using other = await connect(database())
    expect(await other.once('paid', () => 'second')).toBe('first')
  })

  it.each([['BEGIN'], ['SET search_path = public', 'BEGIN']])(
    'is refused if it leaves a transaction open after %s',
    async (...statements) => {
      const database = await cluster.database('open')
      const pool = poolWith(database, async (client) => {
        for (const text of statements) await client.query(text)
      })
      await expect(connect(pool)).rejects.toMatchObject({
        transient: false,
        outcome: 'none',
        message: expect.stringContaining('leaves a transaction open'),
      })
      await until(async () => (await connectionsTo(database)) === 0, { what: 'a rollback' })
    },
  )

  it('may take longer than commandTimeoutMs, and is not interrupted by close()', async () => {
    const database = await cluster.database('slow')
    const outcomes: Promise<unknown>[] = []
    const pool = poolWith(database, (client) => {
      outcomes.push(client.query('SELECT pg_sleep(1.2)').then(() => 'finished', String))
      return outcomes.at(-1) as Promise<unknown>
    })
    const holdfast = await connect(pool)
    const calls = Promise.allSettled([holdfast.inspect('a'), holdfast.inspect('b')])
    await until(() => outcomes.length > 1, { what: 'a second login' })
    await Promise.all([holdfast.close(), calls])
    await pool.end()
    expect(new Set(await Promise.all(outcomes))).toEqual(new Set(['finished']))
  })
})

it('loses no result if a listener starts a transaction later', async () => {
  const database = await cluster.database('later')
  const clients: pg.ClientBase[] = []
  const pool = poolFor(database, { max: 1 }).on('connect', (client) => clients.push(client))
  await using holdfast = await connect(pool)
  await holdfast.once('paid', async () => {
    await clients.at(-1)?.query('BEGIN')
    return 'first'
  })
  await using other = await connect(database())
  expect(await other.once('paid', () => 'second', { timeoutMs: 5000 })).toBe('first')
})

describe('if the server refuses further logins', () => {
  /** A pool with a role of its own, which `refuse` locks out. */
  async function limitedPool(options: pg.PoolConfig) {
    const database = await cluster.database('limit')
    const role = await cluster.user('limited')
    await cluster.owner.query(`ALTER ROLE ${role} SUPERUSER`)
    const pool = poolFor(database, { connectionString: database(role), ...options })
    const refuse = () => cluster.owner.query(`ALTER ROLE ${role} NOLOGIN`)
    return { database, pool, refuse }
  }

  it('calls share the connections that are open', async () => {
    const { pool, refuse } = await limitedPool({ idleTimeoutMillis: 0 })
    await using holdfast = await connect(pool, PATIENT)
    const lease = await holdfast.mutex('held').acquire()
    await refuse()
    await Promise.all([burst(holdfast), lease.renew(), burst(holdfast)])
    expect(await holdfast.once('key:19', () => 'again')).toBe(19)
  })

  it('a holder still has a connection, however seldom it renews', async () => {
    const { database, pool, refuse } = await limitedPool({ idleTimeoutMillis: 500 })
    await using holdfast = await connect(pool, PATIENT)
    const lease = await holdfast.mutex('held', { ttlMs: 600_000 }).acquire()
    // A connection that is opened later shows when the idle timeout has passed.
    const application = await pool.connect()
    await refuse()
    application.release()
    await until(() => pool.totalCount === 0, { what: 'the idle timeout' })
    await lease.renew()
    await lease.release()
    await until(async () => (await connectionsTo(database)) === 0, { what: 'it to close' })
  })
})

it.each<[string, (holdfast: Holdfast) => Promise<unknown>]>([
  ['a cooldown', (holdfast) => holdfast.mutex('a', { renew: false }).acquire()],
  ['an owned lock', (holdfast) => holdfast.mutex('a').ownedBy('ann').acquire()],
  [
    'releases that overtake renewals',
    async (holdfast) => {
      for (let round = 0; round < 200; round++) {
        const lease = await holdfast.mutex('a').acquire()
        await Promise.allSettled([lease.renew(), lease.release()])
      }
    },
  ],
])('keeps no connection open after %s, so that a script can exit', async (_, use) => {
  const database = await cluster.database('idle')
  const pool = poolFor(database, { idleTimeoutMillis: 300 })
  await using holdfast = await connect(pool, { ttlMs: 3_600_000, direct: false })
  await use(holdfast)
  await until(async () => (await connectionsTo(database)) === 0, { what: 'the idle timeout' })
  expect(await holdfast.inspect('unused')).toBeNull()
})
