// @module-tag postgresql
// @module-tag vercel
// @module-tag isolated
import { createRequire } from 'node:module'
import { connect } from 'holdfast'
import pg from 'pg'
import { expect, it, onTestFinished, vi } from 'vitest'
import { databases, handOver, openClient } from '../../engines/postgres/databases.ts'
import { loadRelease } from '../../support/package/release.ts'
import { NEWEST_RELEASE } from '../../support/package/releases.ts'
import { expectRefused } from '../postgres/refusal.ts'

const { database } = databases()

function attached(pool: pg.Pool): pg.Pool {
  createRequire(import.meta.url)('@vercel/functions').attachDatabasePool(pool)
  onTestFinished(() => pool.end())
  return pool
}

/** Imitates a request on Vercel. Returns the promises that keep its function running. */
function startRequest(): Promise<unknown>[] {
  const holds: Promise<unknown>[] = []
  const context = { waitUntil: (hold: Promise<unknown>) => holds.push(hold) }
  vi.stubEnv('VERCEL_URL', 'app.invalid').stubEnv('VERCEL_REGION', 'dev1')
  vi.stubGlobal(Symbol.for('@vercel/request-context'), { get: () => context })
  onTestFinished(() => void vi.unstubAllEnvs().unstubAllGlobals())
  return holds
}

it('locks beside an attached pool, and disturbs neither the pool nor the helper', async () => {
  const connectionString = (await database('attached'))()
  const holds = startRequest()
  const warn = vi.spyOn(console, 'warn')
  const pool = attached(new pg.Pool({ connectionString, idleTimeoutMillis: 100 }))
  await using holdfast = await connect(pool)
  await handOver(holdfast)
  // The probe opens no connection, and does not keep the function running.
  expect(pool).toMatchObject({ totalCount: 0, waitingCount: 0, ending: false })
  await Promise.all(holds.splice(0))

  await holdfast.mutex('order').run(() => pool.query('SELECT 1'))
  // The helper still waits for the pool's idle connection.
  expect(holds).toHaveLength(1)
  await Promise.all(holds)
  expect(pool.totalCount).toBe(0)
  expect(warn).not.toHaveBeenCalled()
})

it('accepts an attached pool that is full, and keeps its queue', async () => {
  const pool = attached(new pg.Pool({ connectionString: (await database('full'))(), max: 1 }))
  const borrowed = await pool.connect()
  const queued = pool.query('SELECT 1 AS one')
  await using holdfast = await connect(pool)
  expect(await holdfast.mutex('order').run(() => pool.waitingCount)).toBe(1)
  borrowed.release()
  expect((await queued).rows).toEqual([{ one: 1 }])
})

it('refuses attached routers, and stores nothing in either database', async () => {
  const urls = [(await database('default'))(), (await database('tenant'))()]
  const [own, other] = urls.map((connectionString) => ({ connectionString }))
  const tenant = attached(new pg.Pool(other))
  class Router extends pg.Pool {
    // Without a current tenant, it defaults to its own database.
    override connect(...args: []): Promise<pg.PoolClient> {
      return super.connect(...args)
    }
  }
  const redirected = Object.assign(new pg.Pool(own), { connect: tenant.connect.bind(tenant) })
  await expectRefused(attached(new Router(own)))
  await expectRefused(attached(redirected))
  for (const url of urls) {
    const client = await openClient(url)
    const { rows } = await client.query("SELECT to_regnamespace('holdfast') AS schema")
    expect(rows).toEqual([{ schema: null }])
  }
})

it(`excludes ${NEWEST_RELEASE}, which needed the URL instead`, { tags: ['releases'] }, async () => {
  const connectionString = (await database('rolling'))()
  const released = await loadRelease<{ connect: typeof connect }>(NEWEST_RELEASE, ['index.ts'])
  await using before = await released.connect(connectionString)
  await using after = await connect(attached(new pg.Pool({ connectionString })))
  for (const [holder, rival] of [
    [before, after],
    [after, before],
  ] as const) {
    await holder.mutex('a').run(async () => expect(await rival.mutex('a').tryAcquire()).toBeNull())
  }
})
