// @module-tag postgresql
import type { Engine } from 'holdfast'
import { postgres } from 'holdfast/postgres'
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { acquire, queueEntry, renew } from '../../../src/testing/contract/steps.ts'
import { databases } from './databases.ts'
import { expectTransactionUntouched } from './open-transaction.ts'
import { untilTrue } from './recovery/helpers.ts'

function openEngine(pool: pg.Pool): Engine {
  const engine = postgres(pool, { commandTimeoutMs: 30_000 })
  onTestFinished(() => engine.close())
  return engine
}

describe("the application's transaction on the pool that it passes to Holdfast", () => {
  const cluster = databases()

  async function openPool(config: pg.PoolConfig = {}) {
    const url = (await cluster.database('shared'))()
    const pool = new pg.Pool({ connectionString: url, idleTimeoutMillis: 0, ...config })
    onTestFinished(() => pool.end())
    return { url, pool }
  }

  it('is untouched by every call', async () => {
    await expectTransactionUntouched((await openPool({ max: 1 })).pool, 'served')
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
})
