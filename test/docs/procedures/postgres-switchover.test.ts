// @module-tag full
// @module-tag postgresql
import { compileFunction } from 'node:vm'
import { LeaseLostError } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import { expect, it } from 'vitest'
import { gate } from '../../compat/web-locks/helpers.ts'
import { sql } from '../../engines/postgres/recovery/helpers.ts'
import { readPage } from '../../support/docs/blocks.mjs'
import { excerpt } from '../../support/docs/prose.ts'
import { startPgBouncer } from '../../support/servers/postgres.ts'
import { configure } from '../../support/servers/postgres-group.ts'
import { until } from '../../support/until.ts'
import { expectToSurvive, open, startShop } from './postgres.ts'
import { follow } from './procedure.ts'

const POLLING = { timeout: 120_000 }

async function startSynchronous() {
  const group = await startShop(3)
  for (const server of group.servers) await configure(server, 'synchronous_standby_names', '*')
  return group
}

it('ends leases in a clean, synchronous switchover, and a longer TTL only delays the retry', async () => {
  const group = await startSynchronous()
  await using holdfast = await open(group.url)
  const short = await holdfast.mutex('short', { ttlMs: 60_000 }).acquire()
  const long = await holdfast.mutex('long', { ttlMs: 3_600_000 }).acquire()
  await group.switchOver()
  for (const lease of [short, long]) {
    await expect(lease.renew()).rejects.toThrow(LeaseLostError)
    expect(lease.signal.aborted).toBe(true)
  }
  expect((await holdfast.inspect('long'))?.recovery?.remainingMs).toBeGreaterThan(3_000_000)
})

it('interrupts no job in a planned switchover', async () => {
  const group = await startSynchronous()
  await using holdfast = await open(group.url)
  const evaluate = (block: string): Promise<true> =>
    compileFunction(`return (async () => {\n${block}\nreturn true })()`, ['holdfast'])(holdfast)
  const finish = gate()
  let started = 0
  const job = schedule(
    holdfast,
    'report',
    { cron: '* * * * * *', timezone: 'UTC' },
    async ({ lease }) => {
      started += 1
      await finish.opened
      await lease.renew()
    },
  )
  await expect.poll(() => started, POLLING).toBe(1)
  await follow('docs/engines/postgres.md#planned-switchovers', [
    async (pause) => {
      const paused = evaluate(pause)
      await expect
        .poll(async () => (await holdfast.inspect('report'))?.waiting, POLLING)
        .toBeGreaterThan(0)
      finish.open()
      await paused
    },
    () => group.switchOver(),
    async (resume) => {
      expect(started).toBe(1)
      await until(() => evaluate(resume), { what: 'resumeJob', timeoutMs: POLLING.timeout })
    },
  ])
  await expect.poll(() => started, POLLING).toBeGreaterThan(1)
  await job.stop()
  const runs = (await holdfast.job('report'))?.runs.map(({ outcome }) => outcome)
  expect(runs).toEqual(Array(started).fill('succeeded'))
  await holdfast.close()
  await expectToSurvive(group)
})

it("keeps a lease through a restart only with the page's PgBouncer setting", {
  tags: ['pgbouncer'],
}, async () => {
  const { primary } = await startShop(1)
  const setting = excerpt(readPage('docs/engines/postgres-clients.md'), /server_login_retry = \d+/)
  await using advised = await startPgBouncer(primary, 'transaction', 10, [setting])
  await using unchanged = await startPgBouncer(primary)
  await using first = await open(advised.url)
  await using second = await open(unchanged.url)
  // As long as possible for a slow machine, but shorter than PgBouncer's default delay.
  const ttlMs = 14_000
  const lost = await second.mutex('b', { ttlMs }).acquire()
  const kept = await first.mutex('a', { ttlMs }).acquire()
  await primary.stop('shutdown')
  // Each query causes a failed login, and then either fails or waits.
  const queries = Promise.allSettled([advised, unchanged].map(({ url }) => sql(url, 'SELECT')))
  for (const pooler of [advised, unchanged])
    await expect.poll(() => pooler.log(), POLLING).toContain('connect failed')
  await primary.start()
  await expect.poll(() => lost.signal.aborted, POLLING).toBe(true)
  await kept.renew()
  expect(kept.signal.aborted).toBe(false)
  await queries
})
