// @module-tag full
// @module-tag ecosystem
import type { PGlite } from '@electric-sql/pglite'
import { drizzle } from 'drizzle-orm/node-postgres'
import { connect, type Engine } from 'holdfast'
import { guard, type PostgresClient, postgres, postgresSchema } from 'holdfast/postgres'
import knex from 'knex'
import { Sequelize } from 'sequelize'
import { describe, expect, it, vi } from 'vitest'
import { createQuery } from '../../../src/engines/postgres/clients/adapters.ts'
import { acquire, queueEntry } from '../../../src/testing/contract/steps.ts'
import { databases } from '../../engines/postgres/databases.ts'
import { until } from '../../support/until.ts'
import { startPglite } from './pglite.ts'

const POOLED: Record<string, (url: string) => [PostgresClient, close: () => Promise<unknown>]> = {
  Knex(connection) {
    const client = knex({ client: 'pg', connection, pool: { min: 0 } })
    return [client, () => client.destroy()]
  },
  Sequelize(url) {
    const client = new Sequelize(url, { logging: false })
    return [client, () => client.close()]
  },
  Drizzle(url) {
    const client = drizzle(url)
    return [client, () => client.$client.end()]
  },
}

const REFUSED = /PGlite has an open transaction/

/** The engine has made its first call, so each further call sends one statement. */
async function engineOn(client: PGlite) {
  await client.exec(postgresSchema())
  const engine = postgres(client, { commandTimeoutMs: 20_000 })
  await acquire(engine, queueEntry('first'))
  return engine
}

/** Every call that sends a statement. */
function everyCall(engine: Engine): (() => Promise<unknown> | undefined)[] {
  const held = queueEntry('held')
  const record = { kind: 'result', sequence: 1, keepMs: 1000, value: '1' } as const
  const page = { prefix: '', limit: 10 }
  return [
    () => engine.renew([held]),
    () => engine.inspect('held'),
    () => engine.whenConnected?.(),
    () => acquire(engine, queueEntry('new')),
    () => Promise.all(['a', 'b'].map((name) => acquire(engine, queueEntry(name)))),
    () => engine.release(held),
    () => engine.list(page),
    () => engine.recovery?.(),
    () => engine.endRecovery?.(),
    () => engine.diagnose?.({ ttlMs: 10_000, requestTimeoutMs: 10_000, quick: false }),
    () => engine.records?.read('result', 'held'),
    () => engine.records?.write(held, record),
    () => engine.records?.list('result', page),
  ]
}

describe('a transaction that began on a pool', { tags: ['postgresql'] }, () => {
  const { database } = databases()

  it.each(Object.entries(POOLED))('cannot be guarded: %s', async (_, open) => {
    const url = await database('raw')
    const holdfast = await connect(url())
    const [client, close] = open(url())
    await createQuery(client)('BEGIN', [])
    const guarded = holdfast.mutex('job').run((lease) => guard(lease, client))
    await expect(guarded).rejects.toThrow(/must be a transaction/)
    await Promise.all([holdfast.close(), close()])
  })
})

describe('a transaction left open on a shared session', () => {
  it('neither grants nor renews on PGlite until it ends', async () => {
    await using client = await startPglite()
    await client.exec(postgresSchema())
    const options = { requestTimeoutMs: 1, commandTimeoutMs: 20_000, ttlMs: 60_000 }
    const holdfast = await connect(client, { ...options, closeTimeoutMs: 20_000 })
    // Placeholders and quotes must survive inlining.
    const text = "it's \\' \\? ? ?? $1 $$ $(a) :name \n löck 🔒"
    const lease = await holdfast.mutex(text).acquire()
    expect((await holdfast.list()).names).toEqual([text])

    await client.exec('BEGIN')
    await expect(holdfast.mutex('job').acquire()).rejects.toThrow(REFUSED)
    await expect(lease.renew()).rejects.toThrow(REFUSED)
    const { rows } = await client.query('SELECT txid_current_if_assigned() IS NOT NULL AS wrote')
    expect(rows).toEqual([{ wrote: false }])
    await expect(connect(client, options)).rejects.toThrow(REFUSED)
    await client.exec('ROLLBACK')

    expect(await holdfast.mutex('job').run(() => 'granted')).toBe('granted')
    expect(await lease.release()).toBe(true)
    await holdfast.close()
  })

  it("is untouched by every call on PGlite, before and after the schema's first use", async () => {
    await using client = await startPglite()
    const query = async (text: string) => (await client.query(text)).rows
    const engine = postgres(client, { commandTimeoutMs: 30_000 })
    const state = `SELECT txid_current()::text AS id, current_setting('lock_timeout') AS timeout,
      (SELECT count(*)::int FROM pg_locks WHERE pid = pg_backend_pid()
        AND (locktype = 'advisory' OR relation::regclass::text LIKE 'holdfast.%')) AS locks`
    await query('CREATE TABLE transfer (amount int)')
    for (const _ of ['without the schema', 'with the schema']) {
      await query('BEGIN')
      await query('INSERT INTO transfer VALUES (-50)')
      const before = await query(state)
      for (const call of everyCall(engine)) await expect(call()).rejects.toThrow(REFUSED)
      expect(await query(state)).toEqual(before)
      await query('INSERT INTO transfer VALUES (50)')
      await query('COMMIT')
      await engine.records?.read('result', 'held')
    }
    const total = await query('SELECT count(*)::int AS rows, sum(amount)::int AS sum FROM transfer')
    expect(total).toEqual([{ rows: 4, sum: 0 }])
    await engine.close()
  })

  it('is detected on PGlite if BEGIN and ROLLBACK are queued around the call', async () => {
    await using client = await startPglite()
    const engine = await engineOn(client)
    await Promise.all([
      client.query('BEGIN'),
      expect(engine.inspect('job')).rejects.toThrow(REFUSED),
      client.query('ROLLBACK'),
      // A second inspection would share the statement of the first.
      expect(engine.list({ prefix: 'job', limit: 1 })).resolves.toMatchObject({ names: [] }),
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
})
