// @module-tag full
// @module-tag ecosystem
import { drizzle } from 'drizzle-orm/node-postgres'
import { drizzle as drizzleOverPostgresJs } from 'drizzle-orm/postgres-js'
import { connect } from 'holdfast'
import { guard, type PostgresClient, postgres, postgresSchema } from 'holdfast/postgres'
import knex from 'knex'
import { Kysely, PostgresDialect } from 'kysely'
import pg from 'pg'
import postgresJs from 'postgres'
import { Sequelize } from 'sequelize'
import { describe, expect, it, vi } from 'vitest'
import { createQuery } from '../../../src/engines/postgres/clients/adapters.ts'
import { acquire, queueEntry } from '../../../src/testing/contract/steps.ts'
import { databases } from '../../engines/postgres/databases.ts'
import { expectTransactionUntouched } from '../../engines/postgres/open-transaction.ts'
import { until } from '../../support/until.ts'
import { startPglite } from './pglite.ts'

type Open = (url: string, max: number) => [PostgresClient, close: () => Promise<unknown>]

const overPool =
  (wrap: (pool: pg.Pool) => PostgresClient): Open =>
  (connectionString, max) => {
    const pool = new pg.Pool({ connectionString, max })
    return [wrap(pool), () => pool.end()]
  }

const simple = {
  Knex(connection, max) {
    const client = knex({ client: 'pg', connection, pool: { min: 0, max } })
    return [client, () => client.destroy()]
  },
  Sequelize(url, max) {
    const client = new Sequelize(url, { logging: false, pool: { max } })
    return [client, () => client.close()]
  },
  'postgres.js'(url, max) {
    const client = postgresJs(url, { max })
    return [client, () => client.end()]
  },
  'Drizzle over postgres.js'(url, max) {
    const client = postgresJs(url, { max })
    return [drizzleOverPostgresJs(client), () => client.end()]
  },
  Drizzle: overPool((pool) => drizzle(pool)),
  Kysely: overPool((pool) => new Kysely({ dialect: new PostgresDialect({ pool }) })),
  custom: overPool((pool) => ({ query: (text, values) => pool.query(text, values) })),
} satisfies Record<string, Open>

const PREPARING = 'custom, extended protocol'

type OpenLater = (url: string, max: number) => ReturnType<Open> | Promise<ReturnType<Open>>

const extended: Record<string, OpenLater> = {
  async PGlite(): Promise<ReturnType<Open>> {
    const client = await startPglite()
    return [client, () => client.close()]
  },
  [PREPARING]: overPool((pool) => ({
    query: (text, values) => pool.query({ text, values, queryMode: 'extended' } as pg.QueryConfig),
  })),
}

const REFUSED = /a connection with an open transaction/

/** The engine has made its first call, so each further call sends one statement. */
async function engineOn(client: Awaited<ReturnType<typeof startPglite>>) {
  await client.exec(postgresSchema())
  const engine = postgres(client, { commandTimeoutMs: 20_000 })
  await acquire(engine, queueEntry('first'))
  return engine
}

describe('a transaction left open on a shared client', { tags: ['postgresql'] }, () => {
  const { database } = databases()

  it.each(Object.entries<OpenLater>({ ...simple, ...extended }))(
    'neither grants nor renews until it ends: %s',
    async (name, open) => {
      const [client, close] = await open((await database('open'))(), 1)
      const query = createQuery(client, 'test')
      await query(postgresSchema(), [])
      const options = { requestTimeoutMs: 1, commandTimeoutMs: 20_000, ttlMs: 60_000 }
      const holdfast = await connect(client, { ...options, closeTimeoutMs: 20_000 })
      // Placeholders and quotes must survive inlining.
      const text = "it's \\' \\? ? ?? $1 $$ $(a) :name \n löck 🔒"
      const lease = await holdfast.mutex(text).acquire()
      expect((await holdfast.list()).names).toEqual([text])

      await query('BEGIN', [])
      await expect(holdfast.mutex('job').acquire()).rejects.toThrow(REFUSED)
      await expect(lease.renew()).rejects.toThrow(REFUSED)
      // A write would block other processes until the transaction ends.
      const [row] = await query('SELECT txid_current_if_assigned() IS NOT NULL AS wrote', [])
      expect(row).toEqual({ wrote: name === PREPARING })
      await expect(connect(client, options)).rejects.toThrow(REFUSED)
      await query('ROLLBACK', [])

      expect(await holdfast.mutex('job').run(() => 'granted')).toBe('granted')
      expect(await lease.release()).toBe(true)
      await holdfast.close()
      await close()
    },
  )

  it.each(Object.entries<OpenLater>({ ...simple, ...extended }))(
    'is untouched by every call: %s',
    async (_, open) => {
      const [client, close] = await open((await database('untouched'))(), 1)
      await expectTransactionUntouched(client)
      await close()
    },
  )

  it.each(Object.entries<Open>(simple))(
    'gets no result, even if it has written nothing: %s',
    async (_, open) => {
      const [client, close] = open((await database('result'))(), 1)
      const query = createQuery(client, 'test')
      const engine = postgres(client, { commandTimeoutMs: 30_000 })
      const held = queueEntry('key', { ttlMs: 60_000 })
      const store = (sequence: number) =>
        engine.records?.write(held, { kind: 'result', sequence, keepMs: 60_000, value: '1' })
      await acquire(engine, held)
      expect(await store(1)).toBe(true)
      await query('BEGIN', [])
      await expect(store(2)).rejects.toThrow(REFUSED)
      const [row] = await query('SELECT txid_current_if_assigned() IS NOT NULL AS wrote', [])
      expect(row).toEqual({ wrote: false })
      await query('ROLLBACK', [])
      expect(await store(2)).toBe(true)
      await engine.close()
      await close()
    },
  )

  it.each(['Knex', 'Sequelize', 'Drizzle'] as const)('cannot be guarded: %s', async (name) => {
    const url = await database('raw')
    const holdfast = await connect(url())
    const [client, close] = simple[name](url(), 5)
    await createQuery(client, 'test')('BEGIN', [])
    const guarded = holdfast.mutex('job').run((lease) => guard(lease, client))
    await expect(guarded).rejects.toThrow(/must be a transaction/)
    await Promise.all([holdfast.close(), close()])
  })

  it('is detected on PGlite if BEGIN and ROLLBACK are queued around the call', async () => {
    await using client = await startPglite()
    const engine = await engineOn(client)
    await Promise.all([
      client.query('BEGIN'),
      expect(engine.inspect('job')).rejects.toThrow(REFUSED),
      client.query('ROLLBACK'),
      expect(engine.inspect('job')).resolves.toBeNull(),
      client.query('BEGIN'),
    ])
    await engine.close()
  })

  it('is untouched on PGlite if it began in the same millisecond as the call', async () => {
    await using client = await startPglite()
    const engine = await engineOn(client)
    using _clock = vi.spyOn(Date, 'now').mockReturnValue(Date.now())
    await client.exec('BEGIN')
    const refusal = await acquire(engine, queueEntry('job')).catch((error: unknown) => error)
    const [state] = await client.exec(`SELECT now() = statement_timestamp() AS same_time,
      txid_current_if_assigned() IS NOT NULL AS wrote`)
    expect(state?.rows).toEqual([{ same_time: true, wrote: false }])
    expect(refusal).toMatchObject({ message: expect.stringMatching(REFUSED), outcome: 'none' })
    await client.exec('ROLLBACK')
    await acquire(engine, queueEntry('job'))
    await engine.close()
  })

  it('is detected after the statement if PGlite does not read `blob`', async () => {
    await using client = await startPglite()
    const engine = await engineOn(client)
    using _clock = vi.spyOn(Date, 'now').mockReturnValue(Date.now())
    await client.exec('BEGIN')
    const exec = client.exec.bind(client)
    using _exec = vi.spyOn(client, 'exec').mockImplementationOnce((text, options) => {
      const result = exec(text, Object.defineProperty(options, 'blob', { value: undefined }))
      return Promise.all([result, exec('ROLLBACK')]).then(([rows]) => rows)
    })
    await expect(acquire(engine, queueEntry('job'))).rejects.toMatchObject({
      message: expect.stringMatching(REFUSED),
      outcome: 'unknown',
    })
    expect(await engine.inspect('job')).toBeNull()
    await engine.close()
  })

  it('is refused on PGlite after it has failed, until it is rolled back', async () => {
    await using client = await startPglite()
    const engine = await engineOn(client)
    await client.exec('BEGIN')
    await expect(client.exec('SELECT 1 / 0')).rejects.toThrow('division by zero')
    await expect(acquire(engine, queueEntry('job'))).rejects.toMatchObject({
      message: expect.stringMatching(REFUSED),
      outcome: 'none',
      transient: true,
    })
    await client.exec('ROLLBACK')
    await acquire(engine, queueEntry('job'))
    await engine.close()
  })

  it("is awaited on PGlite if it is the client's own transaction()", async () => {
    await using client = await startPglite()
    const engine = await engineOn(client)
    using exec = vi.spyOn(client, 'exec')
    const { inspecting } = await client.transaction(async () => {
      const inspecting = engine.inspect('job')
      await until(() => exec.mock.calls.length > 0, { what: 'the statement to be queued' })
      return { inspecting }
    })
    expect(await inspecting).toBeNull()
    await engine.close()
  })

  it.each(['SELECT 1', 'SELECT txid_current()'])(
    'is not confused with a client that wraps each statement in a transaction: %s',
    async (prelude) => {
      const db = knex({ client: 'pg', connection: (await database('wrapped'))() })
      const query = (text: string, values: string[] = []): Promise<unknown> =>
        db.transaction(async (transaction) => {
          await transaction.raw(prelude)
          return await createQuery(transaction, 'test')(text, values)
        })
      const holdfast = await connect({ query })
      expect(await holdfast.mutex('job').run(() => 'granted')).toBe('granted')
      await holdfast.close()
      await db.destroy()
    },
  )
})
