// @module-tag full
import { schedule, scheduleEach } from 'holdfast/schedule'
import { beforeEach, expect, it } from 'vitest'
import { JobCluster } from '../support/jobs/jobs.ts'
import { HOUR, MINUTE, many, type Tenant, Tenants } from '../support/jobs/tenants.ts'

let t: Tenants
beforeEach(() => {
  t = new Tenants()
})

it('costs ten replicas at most 22 calls per tick', async () => {
  t.table = many(200, '10 0 * * *')
  expect(await t.callsPerTick(10, 10 * MINUTE)).toBeLessThanOrEqual(22)
  expect(t.starts).toHaveLength(200)
})

it('reports a list beyond the limit, and keeps running the rows that it has', async () => {
  t.table = [{ id: 'a', cron: '* * * * *' }]
  await t.until(1000)
  t.start({ refreshMs: 40_000, onError: undefined })
  await t.until(2000)
  // Invalid rows count too, and cost the test no records.
  const [early, late] = ['early', 'late'].map((id) => ({ id, cron: '* * * * *' }))
  t.table = [early, ...many(49_998, 'never'), late, ...t.table] as Tenant[]
  await t.until(MINUTE + 5000)
  expect(t.starts.sort()).toEqual([`a@${1 / 60}`, `early@${1 / 60}`])
  expect(t.warnings[0]).toMatch(
    /^job-list: .* too many rows: list\(\) returned 50001 rows, and the limit is 50000\./,
  )
})

it('starves no row in a lasting overload', async () => {
  t.table = many(20, '*/5 * * * *')
  t.job = () => t.work(MINUTE)
  t.start({ concurrency: 2 })
  await t.until(2 * HOUR)
  const counts = t.table.map(
    ({ id }) => t.starts.filter((start) => start.startsWith(`${id}@`)).length,
  )
  expect(Math.min(...counts)).toBeGreaterThanOrEqual(9)
})

it('runs every tick of a fast job while 2,000 rows are registered', async () => {
  const cluster = new JobCluster()
  const replica = cluster.machine({ plan: [{ delayMs: 10 }] })
  const ticks: number[] = []
  schedule(replica, 'fast', { everyMs: 200 }, ({ tick }) => ticks.push(tick.getTime()))
  await cluster.clock.advance(100)
  const rows = Array.from({ length: 2000 }, (_, id) => ({ id, cron: '0 12 * * *' }))
  scheduleEach(replica, 'r', { list: () => rows }, () => {})
  await cluster.clock.advance(1080)
  expect(ticks.filter((tick) => tick > 0)).toEqual([200, 400, 600, 800, 1000])
})
