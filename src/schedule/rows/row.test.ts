import { expect, it, vi } from 'vitest'
import { historyOf } from '../../../test/support/job-history.ts'
import { records } from '../../../test/support/jobs.ts'
import { REFRESH_MS, singleRow } from '../../../test/support/single-row.ts'
import { HOUR, MINUTE, Tenants } from '../../../test/support/tenants.ts'
import { MANUAL_TIMING } from '../../core/jobs/history.ts'

it('warns of differing lists only if a write switches the row on again', () => {
  const { t, row } = singleRow()
  const stored = historyOf([])
  const off = { since: 1000, timing: stored.schedule }
  const fields = { family: 'r', graceMs: 0, listedAt: 1000 + REFRESH_MS, off }
  const before = historyOf([], { schedule: MANUAL_TIMING, row: fields })
  row.onWrite(before, before, 0)
  expect(t.warnings).toEqual([])
  row.onWrite(before, stored, 0)
  expect(t.warnings).toEqual([expect.stringMatching(/^job-conflict/)])
})

it.each([
  ['a success', () => {}, 2],
  ['a failure', () => Promise.reject(new Error('boom')), 3],
])(
  'reads its record twice before a run, and afterwards only if it failed: %s',
  async (_, job, count) => {
    const t = new Tenants()
    t.job = job
    // The reads in rotation follow the lists, which this puts outside the count.
    await t.until(HOUR - 5 * MINUTE - 10_000)
    const { holdfast } = t.start()
    await t.until(HOUR - 1000)
    const read = vi.spyOn(records(holdfast), 'read')
    const reads = () => read.mock.calls.filter(([, name]) => name === 'r:a').length
    await t.until(HOUR + 1000)
    expect(reads()).toBe(count)
  },
)

it('does not retry a success whose write a failover loses at once', async () => {
  const t = new Tenants()
  t.job = () => t.work(5000)
  await t.until(HOUR - 5 * MINUTE)
  let isLost = false
  for (const _ of [1, 2]) {
    const store = records(t.start({ retries: 1 }).holdfast)
    const write = store.write.bind(store)
    store.write = async (entry, record) => {
      if (isLost || !record.value.includes('"succeeded"')) return await write(entry, record)
      isLost = true
      return true
    }
  }
  await t.until(HOUR + 2 * MINUTE)
  expect(isLost).toBe(true)
  expect(t.starts).toEqual(['a@1'])
})
