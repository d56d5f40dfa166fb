// @module-tag ecosystem
import { drizzle } from 'drizzle-orm/node-postgres'
import { connect, createHoldfast } from 'holdfast'
import { postgres } from 'holdfast/postgres'
import pg from 'pg'
import { DataSource } from 'typeorm'
import { describe, expect, it } from 'vitest'
import { freshName } from '../../../src/testing/contract/steps.ts'
import { databases } from '../../engines/postgres/databases.ts'
import { until } from '../../support/until.ts'
import { expectRefused } from './refusal.ts'

describe("the application's pool", { tags: ['postgresql'] }, () => {
  const here = databases()
  const { database } = here

  it('cannot be replaced by a single shared connection', async () => {
    const client = new pg.Client(here.server.url)
    for (const one of [client, drizzle(client)]) {
      await expectRefused(one)
      expect(() => postgres(one as never)).toThrow('a single connection')
    }
  })

  it('cannot be replaced by an adapter', async () => {
    const pool = new pg.Pool({ connectionString: here.server.url })
    await expectRefused({ query: (text: string, values: string[]) => pool.query(text, values) })
  })

  it("does not exist before TypeORM's initialize(), and the error says so", async () => {
    const source = new DataSource({ type: 'postgres', url: here.server.url })
    await expect(connect(source)).rejects.toThrow('before its initialize() has resolved')
  })

  it('needs a new Holdfast after TypeORM has reconnected, and the error says so', async () => {
    const url = (await database('reopened'))()
    const source = await new DataSource({ type: 'postgres', url }).initialize()
    await using stale = await connect(source)
    await source.destroy()
    await source.initialize()
    await expect(stale.mutex('a').acquire()).rejects.toThrow('create a new Holdfast')
    const fresh = await connect(source)
    expect(await fresh.mutex('a').run(() => 'granted')).toBe('granted')
    await fresh.close()
    await source.destroy()
  })

  it('does not crash the process when an idle connection is terminated', async () => {
    const url = await database('broken')
    const pool = new pg.Pool({ connectionString: url() })
    const holdfast = createHoldfast({ engine: postgres(pool) })
    await holdfast.mutex('a').run(() => undefined)
    await pool.query('SELECT 1')
    expect(pool.idleCount).toBeGreaterThan(0)
    await here.owner.query(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity
      WHERE datname = '${url.databaseName}'`)
    await until(() => pool.totalCount === 0, { what: 'the pool to notice' })
    await holdfast.mutex('a').run(() => undefined)
    await holdfast.close()
    await pool.end()
  })

  it('is not used to acquire a lock inside a transaction that was left open', async () => {
    const url = await database('left_open')
    const other = await connect(url())
    const source = await new DataSource({ type: 'postgres', url: url() }).initialize()
    const ours = new pg.Pool({ connectionString: url(), max: 2 })
    const theirs = (source.driver as unknown as { readonly master: pg.Pool }).master
    const clients = [
      [ours, ours],
      [drizzle(ours), ours],
      [source, theirs],
    ] as const
    for (const [client, pool] of clients) {
      const holdfast = createHoldfast({ engine: postgres(client) })
      const left = await pool.connect()
      await left.query('BEGIN')
      left.release()
      const lease = await holdfast.mutex('a').acquire()
      const { rows } = await pool.query('SELECT now() <> statement_timestamp() AS within')
      expect(rows).toEqual([{ within: true }])
      await pool.query('ROLLBACK')
      expect(await other.mutex('a').tryAcquire()).toBeNull()
      expect(await lease.release()).toBe(true)
      await holdfast.close()
    }
    await Promise.all([other.close(), ours.end(), source.destroy()])
  })

  it('causes an immediate error if it is closed before Holdfast', async () => {
    const url = await database('ended')
    const pool = new pg.Pool({ connectionString: url() })
    const db = drizzle(url())
    const source = await new DataSource({ type: 'postgres', url: url() }).initialize()
    for (const [client, end] of [
      [pool, () => pool.end()],
      [db, () => db.$client.end()],
      [source, () => source.destroy()],
    ] as const) {
      const holdfast = await connect(client)
      const lease = await holdfast.mutex(freshName()).acquire()
      await end()
      const refused = {
        outcome: 'none',
        transient: false,
        message: expect.stringContaining(
          'the client was closed; close Holdfast before closing the client',
        ),
      }
      await expect(lease.release()).rejects.toMatchObject(refused)
      await expect(holdfast.mutex('a').acquire()).rejects.toMatchObject(refused)
      await holdfast.close()
    }
  })

  it('stays open after Holdfast closes', async () => {
    const pool = new pg.Pool({ connectionString: here.server.url })
    const holdfast = createHoldfast({ engine: postgres(pool) })
    await holdfast.mutex('a').run(() => undefined)
    await holdfast.close()
    expect((await pool.query('SELECT 1 AS one')).rows).toEqual([{ one: 1 }])
    await pool.end()
  })
})
