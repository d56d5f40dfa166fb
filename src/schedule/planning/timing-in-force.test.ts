import { describe, expect, it } from 'vitest'
import { EVERY_MS, historyOf, runOf, T1, T2, T3 } from '../../../test/support/jobs/job-history.ts'
import type { History, JobRun } from '../../core/jobs/history.ts'
import { intervalTicks } from '../timing/ticks.ts'
import { byDispute, type Definition, resolveDefinition } from './definition.ts'

const HOUR_MS = 3_600_000
const OWN = { everyMs: EVERY_MS }
const HOURLY = { everyMs: HOUR_MS }

/** By default, the decision of a process that has just started, with a tick every ten minutes. */
function resolveAt(
  nowMs: number,
  history: History,
  { everyMs = EVERY_MS, scheduledAt = nowMs, isRegistered = false, wouldRun = false } = {},
): Definition {
  const local = { nowMs, dueBy: nowMs, scheduledAt, isRegistered }
  const own = intervalTicks(everyMs)
  return resolveDefinition({ history, own, local, wouldRun: () => wouldRun }, byDispute)
}

function hourlyHistory(runs: JobRun[], fields: Partial<History> = {}): History {
  return historyOf(runs, { schedule: HOURLY, nextTick: HOUR_MS, ...fields })
}

it("resets a cursor only if it is more than an hour ahead of the engine's clock", () => {
  const history = historyOf([], { cursor: T1 + HOUR_MS, nextTick: T2 + HOUR_MS })
  expect(resolveAt(T1, history).history).toBe(history)
  expect(resolveAt(T1 - 1, history).history).toMatchObject({ cursor: T1 - 1, nextTick: T1 })
})

describe('a process whose timing has been replaced', () => {
  const DISPUTED_AT = T1 + 100_000
  const FOLLOWER = { scheduledAt: 0, isRegistered: true }
  const disputed = (runs: JobRun[], disputedAt = DISPUTED_AT) =>
    hourlyHistory(runs, { schedule: { ...HOURLY, disputedAt } })
  const runAfter = (delayMs: number, durationMs: number) =>
    runOf(DISPUTED_AT + delayMs, { durationMs })

  it.each([
    ['has no mark', hourlyHistory([])],
    ['was marked before the clock was set back', disputed([], DISPUTED_AT + 1)],
  ])('starts a dispute of 125 s if the record %s', (_, history) => {
    expect(resolveAt(DISPUTED_AT, history, FOLLOWER)).toMatchObject({
      history: disputed([]),
      ticks: { timing: HOURLY },
      wakeAt: DISPUTED_AT + 125_000,
    })
  })

  it('does not rewrite a mark from the same millisecond', () => {
    const history = disputed([])
    expect(resolveAt(DISPUTED_AT, history, FOLLOWER).history).toBe(history)
  })

  it.each([
    ['the job has never run', 125_000, []],
    ['a run ended long before the deadline', 125_000, [runAfter(0, 1000)]],
    ['a run held the mutex beyond the deadline', 302_000, [runAfter(0, 300_000)]],
    ['a run may have kept the others from removing the mark', 126_000, [runAfter(62_000, 62_000)]],
    ['the others had time to remove the mark before a run', 125_000, [runAfter(62_001, 62_000)]],
  ])('takes over, if %s, after %i ms', (_, delayMs, runs) => {
    const history = disputed(runs)
    const changeAt = DISPUTED_AT + delayMs
    expect(resolveAt(changeAt - 1, history, FOLLOWER)).toMatchObject({ history, wakeAt: changeAt })
    expect(resolveAt(changeAt, history, FOLLOWER).history.schedule).toEqual(OWN)
  })
})

describe('a process that starts with a new timing', () => {
  it.each([
    ['waits for an old tick that it would run', T2, T2 + 5000, true, OWN],
    ['does not wait for an old tick after its start', T2 - 1, T2 + 5000, true, HOURLY],
    ['leaves an old tick to other processes for 2 s', T2 + 1, T2 + 1999, false, OWN],
    ['stops waiting for other processes after 2 s', T2 + 1, T2 + 2000, false, HOURLY],
  ])('%s', (_, scheduledAt, nowMs, wouldRun, inForce) => {
    const process = { ...HOURLY, scheduledAt, wouldRun }
    expect(resolveAt(nowMs, historyOf([]), process).history.schedule).toEqual(inForce)
  })

  it.each([
    ['runs the tick of a oncePer call that it may have blocked', 1999, T2],
    ['does not run a tick that oncePer had 2 s to claim', 2000, T3],
  ])('%s', (_, delayMs, nextTick) => {
    const history = historyOf([runOf(T1)], { schedule: { oncePerMs: EVERY_MS } })
    expect(resolveAt(T2 + delayMs, history).history).toMatchObject({ schedule: OWN, nextTick })
  })
})

describe('a timing that is rolled back', () => {
  const NOW = T2 + 100_000

  it.each([
    ['resumes at its latest tick if the job has never run', [], T2],
    ['resumes at its latest tick if the last run is half a period away', [runOf(T2 - 300_000)], T2],
    ['does not repeat a run that is less than half a period away', [runOf(T2 - 299_999)], T3],
  ])('%s', (_, runs, nextTick) => {
    const history = hourlyHistory(runs, { skipped: [{ from: T2, to: T3, reason: 'changed' }] })
    expect(resolveAt(NOW, history).history).toMatchObject({ schedule: OWN, nextTick })
  })

  it.each([
    ['the change skipped the ticks of a third timing', { from: T2 + 1, reason: 'changed' }],
    ['its tick was skipped for another reason', { from: T2, reason: 'missed' }],
  ] as const)('counts as new, and runs no past tick, if %s', (_, range) => {
    const history = hourlyHistory([], { skipped: [{ ...range, to: range.from }] })
    expect(resolveAt(NOW, history).history).toMatchObject({ schedule: OWN, nextTick: T3 })
  })
})
