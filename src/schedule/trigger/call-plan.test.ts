import { describe, expect, it } from 'vitest'
import {
  EVERY_MS,
  historyOf,
  runOf,
  T1,
  T2,
  T3,
  T4,
} from '../../../test/support/jobs/job-history.ts'
import type { History, JobRun } from '../../core/jobs/history.ts'
import { type ScheduleOptions, scheduleSettings } from '../options/options.ts'
import { type Call, type CallPlan, planCall } from './call-plan.ts'

/** By default, the plan of a call for `T2`. */
function planAt(
  nowMs: number,
  history: History | undefined,
  options: ScheduleOptions = {},
  call: Partial<Call> = {},
): CallPlan {
  return planCall(
    history,
    scheduleSettings({ everyMs: EVERY_MS, ...options }),
    {
      nowMs,
      dueBy: nowMs,
      watchedMs: 0,
      isRegistered: true,
      ownIdentity: 'own',
      controls: undefined,
    },
    { tick: T2, rerunsFailed: false, hasSeenRun: false, ...call },
  )
}

const failure = (retries: number) => runOf(T1, { outcome: 'failed', retries })

const DONE = historyOf([runOf(T1)])
const DEADLINE = { startDeadlineMs: 10_000 }
const REQUESTED = { controls: { revision: 1, requests: [{ requestedAt: T1 + 5, tick: T1 + 5 }] } }

describe('a first call', () => {
  it('stores a start deadline only if it has one', () => {
    expect(planAt(T2, undefined, DEADLINE).history.startDeadlineMs).toBe(10_000)
    expect(planAt(T2, undefined).history).not.toHaveProperty('startDeadlineMs')
  })

  it('runs its tick until the deadline, and records no skip afterwards', () => {
    expect(planAt(T2 + 10_000, undefined, DEADLINE).start?.tick).toBe(T2)
    const { start, history } = planAt(T2 + 10_001, undefined, DEADLINE)
    expect([start, history.skipped]).toEqual([undefined, []])
  })
})

it('runs an overlapped tick until its deadline if its own call has waited', () => {
  const history = historyOf([runOf(T1, { durationMs: EVERY_MS + 1 })])
  const planOf = (nowMs: number, tick: number) =>
    planAt(nowMs, history, DEADLINE, { tick, hasSeenRun: true })
  const overlap = [{ from: T2, to: T2, reason: 'overlap' }]
  expect(planOf(T2 + 10_000, T2).start?.tick).toBe(T2)
  expect(planOf(T2 + 10_001, T2).history.skipped).toEqual(overlap)
  expect(planAt(T2 + 1, history, {}, { tick: T1, hasSeenRun: true }).history.skipped).toEqual(
    overlap,
  )
})

it('starts a request after the tick, but before a retry', () => {
  const startOf = (run: JobRun) => planAt(T2, historyOf([run], REQUESTED)).start?.tick
  expect([startOf(runOf(T1)), startOf(failure(1))]).toEqual([T2, T1 + 5])
})

describe('a call with retryFailed', () => {
  const runs = [failure(0)]
  const call = (nowMs: number, history: History, options?: ScheduleOptions) =>
    planAt(nowMs, history, options, { tick: T1, rerunsFailed: true })

  it('reruns the failed tick until its deadline', () => {
    const rerun = { tick: T1, attempt: 2, manual: true }
    expect(call(T1 + 10_000, historyOf(runs), DEADLINE).start).toMatchObject(rerun)
    expect(call(T1 + 10_001, historyOf(runs), DEADLINE).start).toBeUndefined()
  })

  it("keeps an operator's request", () => {
    expect(call(T1 + 2000, historyOf(runs, REQUESTED)).start?.tick).toBe(T1 + 5)
  })

  it('starts a due retry as such', () => {
    expect(call(T1 + 6000, historyOf([failure(1)])).start).toMatchObject({ manual: false })
  })
})

it.each<[CallPlan['reason'], number, History]>([
  [undefined, T2, DONE],
  ['already-ran', T2, historyOf([runOf(T2)])],
  ['late', T2 + 10_001, DONE],
  ['paused', T2, { ...DONE, controls: { revision: 1, requests: [], pausedAt: T2 - 1 } }],
  ['overlap', T2, historyOf([runOf(T1, { outcome: 'running' })])],
  ['not-due', T2 - 1, DONE],
  [undefined, T2 + 10_000, historyOf([])],
  ['overlap', T2 + 10_001, historyOf([runOf(T1, { durationMs: EVERY_MS + 1 })])],
  ['overlap', T3, historyOf([runOf(T1, { outcome: 'running' })])],
  [
    'already-ran',
    T3,
    historyOf([runOf(T3, { outcome: 'running' })], {
      cursor: T3,
      nextTick: T4,
      skipped: [{ from: T2, to: T2, reason: 'missed' }],
    }),
  ],
])('gives a call the reason %s', (reason, nowMs, history) => {
  expect(planAt(nowMs, history, DEADLINE).reason).toBe(reason)
})
