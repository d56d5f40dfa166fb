import { connect } from 'holdfast'
import { guard } from 'holdfast/postgres'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { block, busyProcessTests, TTL_MS } from '../contract/busy-process.ts'
import { postgresIsHere, type RunningPostgres, startPostgres } from '../support/postgres.ts'

describe.skipIf(!(await postgresIsHere()))('PostgreSQL', () => {
  let server: RunningPostgres
  beforeAll(async () => {
    server = await startPostgres()
  })
  afterAll(() => server[Symbol.asyncDispose]())

  busyProcessTests(() => server.url)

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
