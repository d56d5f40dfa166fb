import { describe, expect, it, vi } from 'vitest'
import { historyOf, runOf } from '../../../test/support/jobs/job-history.ts'
import { records } from '../../../test/support/jobs/jobs.ts'
import { on, REFRESH_MS, singleRow } from '../../../test/support/jobs/single-row.ts'
import { HOUR, MINUTE, Tenants } from '../../../test/support/jobs/tenants.ts'
import { type History, MANUAL_TIMING } from '../../core/jobs/history.ts'
import type { Step } from '../claiming/source.ts'
import { RESTORE_MS } from './record-watch.ts'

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

it('reads its record again soon after a write', () => {
  const { row } = singleRow()
  expect(row.cadence.rereadsSoon).toBe(false)
  row.onWrite(undefined, historyOf([]), 0)
  expect(row.cadence.rereadsSoon).toBe(true)
})

it('leaves due work to other processes for a while after its record was lost', () => {
  const { row } = singleRow()
  const due = { wakeAt: 0, nowMs: 0, hasUnstoredRun: false } as Step
  row.onRead({ stored: undefined, nowMs: 0, integrity: 'lost' })
  expect(row.mayStore(due)).toBe(false)
  expect(row.cadence.holdMs(due)).toBe(REFRESH_MS + RESTORE_MS)
})

describe('a timing without a next tick', () => {
  const schedule = { cron: '0 0 0 1 1 * 1970', timezone: 'UTC' }
  const ended = historyOf([], { schedule, nextTick: null })
  const row = { family: 'r', graceMs: 0, listedAt: 0, off: { since: 0, timing: schedule } }
  const off = { ...ended, schedule: MANUAL_TIMING, row }
  const running = { ...ended, runs: [runOf(0, { outcome: 'running' })] }

  it.each<[string, History, History, number]>([
    ['is reported if an edit stores it', historyOf([]), ended, 1],
    ['is not reported if that write starts its last tick', historyOf([]), running, 0],
    ['is not reported again with a later write', ended, ended, 0],
    ['is not reported again when its row is switched on', off, ended, 0],
  ])('%s', (_, before, after, count) => {
    const s = singleRow()
    s.row.onWrite(before, after, 0)
    expect(s.t.warnings).toEqual(Array(count).fill(expect.stringMatching(/^job-timing/)))
  })
})

describe('a tick that is skipped while its row waits for a slot', () => {
  /** On the engine's clock, which is this far ahead of the local one. */
  const tick = 10 * HOUR
  const nowMs = tick + MINUTE
  const stored = historyOf([], { skipped: [{ from: tick, to: tick, reason: 'missed' }] })

  async function waitUntilNextTick() {
    const s = singleRow(on(MINUTE), tick)
    s.host.lister.offsetMs = tick
    s.host.slots.request(0, () => {})
    s.rest({ reason: 'not due', delayMs: 0, dueAt: tick })
    await s.t.until(MINUTE)
    return s
  }

  it('is reported if this process records the skip', async () => {
    const { t, row } = await waitUntilNextTick()
    row.onWrite(historyOf([]), stored, nowMs)
    expect(t.warnings).toEqual([expect.stringMatching(/^job-slots/)])
  })

  it('is reported if another process has recorded the skip', async () => {
    const { t, row } = await waitUntilNextTick()
    row.onRead({ stored, nowMs, integrity: 'intact' })
    expect(t.warnings).toEqual([expect.stringMatching(/^job-slots/)])
  })

  it('is not reported if the record has been lost', async () => {
    const { t, row } = await waitUntilNextTick()
    row.onRead({ stored: undefined, nowMs, integrity: 'lost' })
    expect(t.warnings).toEqual([])
  })
})
