import { beforeEach, expect, it } from 'vitest'
import { HOUR, MINUTE, many, Tenants } from '../../../test/support/jobs/tenants.ts'

let t: Tenants
beforeEach(() => {
  t = new Tenants()
})

/** Starts a worker, and loses its histories a second before `time`. */
async function loseBefore(time: number, options: { retries?: number; retryDelayMs?: number } = {}) {
  const worker = t.start(options)
  await t.until(time - 1000)
  await t.finish(t.loseHistories())
  return worker
}

it('logs the ticks that are held back when the worker closes, and stores nothing', async () => {
  t.table = many(12)
  const { holdfast } = await loseBefore(HOUR)
  await t.until(HOUR + 10_000)
  await t.finish(holdfast.close())
  expect(t.warnings).toEqual(
    Array(10).fill(expect.stringMatching(/^job-missed: .*"r:\d+".* may be lost.* affected: 12,/)),
  )
  expect([t.starts, await t.observer.jobs()]).toEqual([[], []])
})

it('logs a retry that is held back when the schedule is stopped', async () => {
  t.job = () => Promise.reject(new Error('down'))
  const worker = await loseBefore(HOUR + 20_000, { retries: 1, retryDelayMs: 20_000 })
  await t.until(HOUR + 40_000)
  await t.finish(worker.stop())
  expect(t.starts).toEqual(['a@1'])
  expect(t.warnings).toEqual([expect.stringMatching(/^job-missed: .*"r:a".* may be lost/)])
})

it('logs nothing once the histories are restored', async () => {
  const { holdfast } = await loseBefore(HOUR)
  await t.until(HOUR + 2 * MINUTE)
  await t.finish(holdfast.close())
  expect([t.starts, t.warnings]).toEqual([['a@1'], []])
})
