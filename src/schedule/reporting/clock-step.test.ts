import { schedule } from 'holdfast/schedule'
import { beforeEach, expect, it } from 'vitest'
import { warningsOf } from '../../../test/support/jobs/jobs.ts'
import { DAY, HOUR, MINUTE, many, Tenants } from '../../../test/support/jobs/tenants.ts'

const WARNING = expect.stringMatching(/^job-missed: .* clock has been set back/)

let t: Tenants
beforeEach(() => {
  t = new Tenants()
  t.offsetMs = DAY
})

/** Schedules a job, and sets the clock back after its first runs. Returns the later runs. */
async function setBack(cron: string, stepMs: number): Promise<number[]> {
  const ticks: number[] = []
  const holdfast = warningsOf(t.machine(), t.warnings)
  schedule(holdfast, 'poll', { cron }, ({ tick }) => void ticks.push(tick.getTime() - DAY))
  await t.until(2 * MINUTE + 1000)
  expect(ticks.splice(0)).toContain(2 * MINUTE)
  t.offsetMs -= stepMs
  return ticks
}

it('warns once of a job that waits for the clock, and repeats no tick', async () => {
  const ticks = await setBack('* * * * *', 20 * MINUTE)
  await t.clock.advance(2 * MINUTE)
  expect([ticks, t.warnings]).toEqual([[], [WARNING]])
  await t.clock.advance(19 * MINUTE)
  expect([ticks, t.warnings]).toEqual([[3 * MINUTE], [WARNING]])
})

it('starts a requested run meanwhile, as the warning advises', async () => {
  const ticks = await setBack('* * * * *', 20 * MINUTE)
  await t.clock.advance(2 * MINUTE)
  await t.finish(t.observer.runJob('poll'))
  await t.clock.advance(MINUTE)
  expect(ticks).toHaveLength(1)
})

it.each([
  ['a daily job has run early', '2 0 * * *', 20 * MINUTE],
  ['the step is under a minute', '*/2 * * * * *', 50_000],
  ['the job continues at once', '* * * * *', 8 * HOUR],
])('does not warn if %s', async (_, cron, stepMs) => {
  await setBack(cron, stepMs)
  await t.clock.advance(5 * MINUTE)
  expect(t.warnings).toEqual([])
})

/** Returns the rows that have run within two minutes of the step. */
async function setBackRows(stepMs: number): Promise<Set<unknown>> {
  t.table = many(100, '* * * * *')
  t.start()
  await t.until(2 * MINUTE + 20_000)
  const ids = new Set<unknown>()
  t.job = ({ row }) => ids.add(row.id)
  t.offsetMs -= stepMs
  await t.clock.advance(2 * MINUTE)
  return ids
}

it('continues every row after a step of over an hour', async () => {
  expect((await setBackRows(8 * HOUR)).size).toBe(100)
  expect(t.warnings).toEqual([])
})

it('warns once for a family whose rows wait, and then continues them', async () => {
  const ids = await setBackRows(10 * MINUTE)
  expect([ids.size, t.warnings]).toEqual([0, [WARNING]])
  await t.clock.advance(9 * MINUTE)
  expect([ids.size, new Set(t.starts).size]).toEqual([100, t.starts.length])
})
