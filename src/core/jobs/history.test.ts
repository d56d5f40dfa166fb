import { describe, expect, it, vi } from 'vitest'
import { historyOf, runOf, T1, T2, T3 } from '../../../test/support/jobs/job-history.ts'
import { JobCluster, records } from '../../../test/support/jobs/jobs.ts'
import { LeaseLostError } from '../contract/errors.ts'
import {
  endRun,
  failedRun,
  type History,
  handBack,
  isSameTick,
  isTriggered,
  type JobRun,
  lastSuccessOf,
  MANUAL_TIMING,
  MAX_ENTRIES,
  markInterrupted,
  nextRevision,
  offOf,
  RETENTION_MS,
  readHistory,
  writeHistory,
} from './history.ts'

const DAY_MS = 86_400_000
const failed = { outcome: 'failed' } as const

async function read(stored: unknown): Promise<History | undefined> {
  const cluster = new JobCluster()
  await cluster.overwrite('job', JSON.stringify(stored))
  return (await readHistory(cluster.observer.runtime, 'job')).history
}

async function write(history: History, nowMs = T2) {
  const { observer } = new JobCluster()
  const spy = vi.spyOn(records(observer), 'write')
  const lease = await observer.mutex('job').acquire()
  const stored = await writeHistory(observer.runtime, lease, history, nowMs)
  return { stored, keepMs: spy.mock.calls[0]?.[1].keepMs }
}

describe('a stored history', () => {
  it.each([{ cursor: null }, { runs: {} }])('counts as missing with %j', async (damage) => {
    expect(await read({ ...historyOf([]), ...damage })).toBeUndefined()
  })

  it('loses a skip for a changed timing only if one of its ticks has run after all', async () => {
    const skipped = [
      { from: T3, to: T3, reason: 'changed' },
      { from: T2, to: T2, reason: 'changed' },
      { from: T2, to: T2, reason: 'late', attempt: 2 },
      { from: T1, to: T1, reason: 'changed' },
    ] as const
    const history = await read(historyOf([runOf(T2), runOf(0)], { skipped }))
    expect(history?.skipped).toEqual([skipped[0], skipped[2], skipped[3]])
  })

  it('keeps that skip if only a requested run falls within it', async () => {
    const skipped = [{ from: T1, to: T3, reason: 'changed' }] as const
    const history = await read(historyOf([{ ...runOf(T1 + 1), manual: true }], { skipped }))
    expect(history?.skipped).toEqual(skipped)
  })

  it('is not replaced under a lease that the engine has ended', async () => {
    const { observer } = new JobCluster()
    const lease = await observer.mutex('job').acquire()
    await observer.engine.release(lease.keepAlive.entry)
    expect(await writeHistory(observer.runtime, lease, historyOf([]), T2)).toBeUndefined()
    expect(await observer.job('job')).toBeNull()
  })

  it('has only the newest runs', async () => {
    const runs = Array.from({ length: MAX_ENTRIES + 1 }, (_, index) => runOf(T1 - index))
    expect((await write(historyOf(runs))).stored?.runs).toEqual(runs.slice(0, -1))
  })

  it('gets a higher revision even if the clock is set back, or the record was lost', () => {
    expect(nextRevision(historyOf([], { revision: T2 }), T1)).toBeGreaterThan(T2)
    expect(nextRevision(historyOf([], { revision: 0 }), T1)).toBe(T1)
  })
})

describe('the retention of a history', () => {
  const keepMsOf = async (...args: Parameters<typeof historyOf>) =>
    (await write(historyOf(...args))).keepMs

  it.each([
    [T2 + 365 * DAY_MS, 365 * DAY_MS],
    [T1, 0],
    [null, 0],
  ])('starts at the next tick (%s), or else now', async (nextTick, extraMs) => {
    expect(await keepMsOf([runOf(T1)], { nextTick })).toBe(RETENTION_MS + extraMs)
  })
})

describe('the last success', () => {
  it('has the greatest tick, and the end of the latest successful run', () => {
    const rerun = runOf(T1, { attempt: 2, startedAt: T3 })
    const history = historyOf([runOf(T3, failed), rerun, runOf(T2)])
    expect(lastSuccessOf(history, T3)).toEqual({ tick: T2, endedAt: T3 + 1000 })
  })

  it("ignores a tick from a time when the engine's clock was far ahead", () => {
    const history = historyOf([runOf(T1 + 30 * DAY_MS), runOf(T1)])
    expect(lastSuccessOf(history, T2)?.tick).toBe(T1)
  })
})

const RETRY = { attempt: 2 }
const FAILED_EXTRA = runOf(T1 + 1, { ...failed, manual: true })

it.each<[string, JobRun[], number | undefined]>([
  ['a failure', [runOf(T2, failed), runOf(T1)], T2],
  ['a failure, during the next run', [runOf(T2, { outcome: 'running' }), runOf(T1, failed)], T1],
  ['a later success', [runOf(T2), runOf(T1, failed)], undefined],
  ['a successful retry', [runOf(T1, { attempt: 2 }), runOf(T1, failed)], undefined],
  ['the rerun of an earlier tick', [runOf(T1, { attempt: 2 }), runOf(T2, failed)], T2],
  ['an earlier request', [runOf(T1 + 1, { manual: true }), runOf(T2, failed)], T2],
  ['a tick behind a request', [runOf(T1), runOf(T1 + 1, { ...failed, manual: true })], undefined],
  [
    'a retry of the tick before a request',
    [runOf(T1, RETRY), FAILED_EXTRA, runOf(T1, failed)],
    undefined,
  ],
  [
    'that retry, while a tick that waited runs',
    [runOf(T1, { outcome: 'running' }), runOf(0, RETRY), FAILED_EXTRA],
    undefined,
  ],
  ['that retry, and an older one', [runOf(0, RETRY), runOf(T1, RETRY), FAILED_EXTRA], undefined],
  ['the rerun of an older tick than that', [runOf(0, RETRY), FAILED_EXTRA, runOf(T1)], T1 + 1],
  ['that rerun, if both have failed', [runOf(0, RETRY), FAILED_EXTRA, runOf(T1, failed)], T1 + 1],
  ['a retry of an earlier request', [runOf(1, { ...RETRY, manual: true }), FAILED_EXTRA], T1 + 1],
])('finds the failed tick after %s', (_, runs, tick) => {
  expect(failedRun(runs)?.tick).toBe(tick)
})

describe('handing back', () => {
  it('makes a tick due again', () => {
    const claimed = historyOf([runOf(T2), runOf(T1)], { cursor: T2, nextTick: T3 })
    expect(handBack(claimed, claimed.runs[0]!)).toEqual(
      historyOf([runOf(T1)], { cursor: T2 - 1, handedBack: T2 }),
    )
  })

  it('leaves the cursor alone for a retry', () => {
    const first = runOf(T1, failed)
    const retry = runOf(T1, { attempt: 2 })
    expect(handBack(historyOf([retry, first]), retry)).toEqual(historyOf([first]))
  })

  it('returns a request to the front of the list', () => {
    const [first, second] = [
      { requestedAt: 5, tick: 5 },
      { requestedAt: 6, tick: 6 },
    ]
    const claimed = historyOf([runOf(5, first)], { controls: { revision: 6, requests: [second] } })
    const controls = { revision: 6, requests: [first, second] }
    expect(handBack(claimed, claimed.runs[0]!)).toEqual(historyOf([], { controls }))
  })
})

it('marks only unfinished runs as interrupted', () => {
  const runs = markInterrupted([runOf(T2, { outcome: 'running' }), runOf(T1)])
  expect(runs.map(({ outcome }) => outcome)).toEqual(['interrupted', 'succeeded'])
})

it('counts a run of oncePer for at most one tick', () => {
  expect([-50, -49, 49, 50].map((ms) => isSameTick(T1 + ms, T1, 100))).toEqual([
    false,
    true,
    true,
    false,
  ])
})

it('takes a job as triggered if its latest run was', () => {
  const [external, scheduled] = [runOf(T1, { external: true }), runOf(T1)]
  const all = [[external, scheduled], [scheduled, external], []]
  expect(all.map((runs) => isTriggered({ runs }))).toEqual([true, false, false])
})

it('takes a row as off only until an older version has stored another timing', () => {
  const off = { since: T1, timing: { everyMs: 1000 } }
  const row = { family: 'r', graceMs: 0, listedAt: T1, off }
  const histories = [
    historyOf([], { row, schedule: MANUAL_TIMING }),
    historyOf([], { row }),
    historyOf([], { schedule: MANUAL_TIMING }),
    undefined,
  ]
  expect(histories.map(offOf)).toEqual([off, undefined, undefined, undefined])
})

it('records no error for a success, and the loss of another lock as an ordinary failure', () => {
  const run = runOf(T1, { outcome: 'running' })
  expect(endRun(run, { outcome: 'succeeded' }, 1000)).toEqual(runOf(T1))
  const error = new LeaseLostError('other', 1, 'expired')
  expect(endRun(run, { ...failed, error }, 1000).failure?.message).toBe(error.message)
})
