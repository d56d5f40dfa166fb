// @module-tag postgresql
import type { Engine } from 'holdfast'
import { type PostgresClient, postgres } from 'holdfast/postgres'
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { acquire, queueEntry, renew } from '../../../src/testing/contract/steps.ts'
import { databases } from './databases.ts'
import { expectTransactionUntouched } from './open-transaction.ts'
import { sql, untilTrue } from './recovery/helpers.ts'

/** Reveals nothing about its transaction status, like older versions of `pg-native`. */
class OpaqueClient extends pg.Client {
  constructor(options?: pg.ClientConfig) {
    super(options)
    Object.assign(this, { getTransactionStatus: () => null })
  }
}

class CustomPool extends pg.Pool {
  override query(...args: unknown[]): never {
    return super.query(...(args as [string])) as never
  }
}

function openEngine(client: PostgresClient): Engine {
  const engine = postgres(client, { commandTimeoutMs: 30_000 })
  onTestFinished(() => engine.close())
  return engine
}

describe("the application's transaction on a shared pool", () => {
  const cluster = databases()

  async function openPool(config: pg.PoolConfig = {}, Pool = pg.Pool) {
    const url = (await cluster.database('shared'))()
    const pool = new Pool({ connectionString: url, idleTimeoutMillis: 0, ...config })
    onTestFinished(() => pool.end())
    return { url, pool }
  }

  it.each([
    ['a pool', {}, pg.Pool],
    ['a pool without transaction status', { Client: OpaqueClient }, pg.Pool],
    ['a pool with its own query method', {}, CustomPool],
  ])('is untouched by every call: %s', async (_, config, Pool) => {
    await expectTransactionUntouched((await openPool({ max: 1, ...config }, Pool)).pool)
  })

  it.each([pg.Pool, CustomPool])('survives a concurrent schema installation: %#', async (Pool) => {
    const { pool } = await openPool({}, Pool)
    const engine = openEngine(pool)
    await pool.query('BEGIN; CREATE TABLE kept AS SELECT 1')
    await acquire(engine, queueEntry('a'))
    expect((await pool.query('COMMIT')).command).toBe('COMMIT')
    expect((await pool.query('SELECT FROM kept')).rowCount).toBe(1)
  })

  it('survives if it is read-only and the client prepares every statement', async () => {
    const { pool } = await openPool({ max: 1 })
    const engine = openEngine({
      query: (text, values) =>
        pool.query({ text, values, queryMode: 'extended' } as pg.QueryConfig),
    })
    await acquire(engine, queueEntry('a'))
    await pool.query('BEGIN READ ONLY')
    await expect(acquire(engine, queueEntry('b'))).rejects.toThrow(/open transaction/)
    expect((await pool.query('COMMIT')).command).toBe('COMMIT')
  })

  it('survives after the engine has lost its privileges on the schema', async () => {
    const { url, pool } = await openPool({ max: 1 })
    const client = await pool.connect()
    onTestFinished(() => client.release())
    const engine = openEngine({ query: (text, values) => client.query(text, values) })
    await acquire(engine, queueEntry('a'))
    await sql(url, 'DROP SCHEMA holdfast CASCADE')
    await client.query(`SET ROLE ${await cluster.user('app')}`)
    await expect(engine.inspect('a')).rejects.toThrow(/lacks permission/)
    await client.query('BEGIN')
    await expect(engine.inspect('a')).rejects.toThrow(/open transaction/)
    expect((await client.query('COMMIT')).command).toBe('COMMIT')
  })

  it('survives a renewal that overrides the isolation level', async () => {
    const options = '-c default_transaction_isolation=repeatable\\ read'
    const { url, pool } = await openPool({ options })
    const engine = openEngine(pool)
    const held = queueEntry('held')
    await acquire(engine, held)
    // One serialization failure makes the engine set the level from then on.
    const rival = await pool.connect()
    await rival.query("BEGIN; UPDATE holdfast.lock SET about = about WHERE name = 'held'")
    const conflicting = renew(engine, held)
    await untilTrue(url, "true FROM pg_stat_activity WHERE wait_event_type = 'Lock'")
    await rival.query('COMMIT')
    rival.release()
    await conflicting
    expect(cluster.server.log()).toContain('could not serialize')

    await pool.query('CREATE TABLE account AS SELECT generate_series(1, 2) AS id, 100 AS balance')
    await pool.query('BEGIN')
    await pool.query('UPDATE account SET balance = balance - 50 WHERE id = 1')
    expect(await renew(engine, held)).toMatchObject({ state: 'held' })
    await pool.query('UPDATE account SET balance = balance + 50 WHERE id = 2')
    await pool.query('COMMIT')
    const { rows } = await pool.query('SELECT balance FROM account ORDER BY id')
    expect(rows).toEqual([{ balance: 50 }, { balance: 150 }])
  })

  it.each([
    ['has failed', 'BEGIN; SELECT 1 / 0', 'ROLLBACK'],
    ['is still starting', 'SELECT pg_sleep(0.1); BEGIN', 'COMMIT'],
  ])('keeps its connection if it %s', async (_, begin, outcome) => {
    const { pool } = await openPool()
    const engine = openEngine(pool)
    const client = await pool.connect()
    const begun = client.query(begin).catch(() => undefined)
    client.release()
    await acquire(engine, queueEntry('a'))
    await begun
    const again = await pool.connect()
    onTestFinished(() => again.release())
    expect(again).toBe(client)
    expect(again.getTransactionStatus()).not.toBe('I')
    expect((await again.query('COMMIT')).command).toBe(outcome)
  })
})
