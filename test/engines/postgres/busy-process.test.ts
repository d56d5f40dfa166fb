import { setImmediate } from 'node:timers/promises'
import { connect } from 'holdfast'
import { guard } from 'holdfast/postgres'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { type RunningPostgres, startPostgres } from '../../support/servers/postgres.ts'
import { block, busyProcessTests, TTL_MS } from '../contract/busy-process.ts'

describe('PostgreSQL', { tags: ['postgresql'] }, () => {
  let server: RunningPostgres
  beforeAll(async () => {
    server = await startPostgres()
  })
  afterAll(() => server[Symbol.asyncDispose]())

  busyProcessTests(() => server.url)

  it.each(['URL', 'pool'])('reads a pending reply instead of timing out: %s', async (kind) => {
    const pool = new pg.Pool({ connectionString: server.url })
    onTestFinished(() => pool.end())
    await using holdfast = await (kind === 'URL' ? connect(server.url) : connect(pool))
    await setImmediate()
    // The engine does not retry. One statement is sent, and the other needs a new connection.
    const replies = Promise.all([holdfast.engine.inspect('a'), holdfast.engine.inspect('b')])
    await new Promise((resolve) => process.nextTick(resolve))
    block(1200)
    expect(await replies).toEqual([null, null])
  })

  it.each([false, true])('reports whether a guarded write committed: %s', async (completed) => {
    await using holdfast = await connect(server.url, { ttlMs: TTL_MS })
    const client = new pg.Client(server.url)
    await client.connect()
    onTestFinished(() => client.end())
    await client.query('CREATE TEMP TABLE booking (amount int)')
    const call = holdfast.mutex('account').run(async (lease) => {
      await client.query('BEGIN')
      if (!completed) block(TTL_MS)
      await guard(lease, client)
      block(TTL_MS)
      await client.query('INSERT INTO booking VALUES (100); COMMIT')
    })
    await expect(call).rejects.toMatchObject({ code: 'HOLDFAST_LEASE_LOST', completed })
    await client.query('ROLLBACK')
    expect((await client.query('SELECT FROM booking')).rowCount).toBe(completed ? 1 : 0)
  })
})
