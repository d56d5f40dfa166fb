import { beforeEach, describe, expect, it } from 'vitest'
import { historyOf } from '../../../test/support/jobs/job-history.ts'
import { OFF, REFRESH_MS, singleRow } from '../../../test/support/jobs/single-row.ts'
import { HOUR, MINUTE } from '../../../test/support/jobs/tenants.ts'
import type { Integrity } from '../claiming/record.ts'
import type { Step } from '../claiming/source.ts'

/** A step whose tick waits for a slot. */
const DUE = { wakeAt: 0, nowMs: 0, hasUnstoredRun: false } as Step

let s: ReturnType<typeof singleRow>
beforeEach(() => {
  s = singleRow()
})

function read(integrity: Integrity, recoveredAt?: number): void {
  s.row.watch.onRead({ stored: undefined, nowMs: s.t.clock.now(), integrity, recoveredAt })
}

describe('a write', () => {
  const stored = historyOf([])

  /** The minutes at which an idle job reads its record. */
  async function checks(): Promise<number[]> {
    const minutes: number[] = []
    let state = s.restUntil(HOUR)
    for (const minute of [1, 2, 3, 4]) {
      await s.t.clock.advance(MINUTE)
      if (!state.hasEnded) continue
      minutes.push(minute)
      state = s.restUntil(HOUR)
    }
    return minutes
  }

  it.each([
    ['of a new record', undefined, [1]],
    ['of the same timing', stored, [1]],
    ['of another timing', historyOf([], { schedule: { everyMs: 5 } }), [1, 2]],
  ])('%s is read again', async (_, before, minutes) => {
    await s.t.until(10 * MINUTE)
    s.row.watch.onWrite(before, stored)
    s.row.watch.onWrite(stored, stored)
    expect(await checks()).toEqual(minutes)
  })

  it('needs no check until it has been made', () => {
    expect(s.row.watch.hasUncheckedWrite).toBe(false)
  })

  it('is read again before the job of a row that is off ends', async () => {
    s.list(OFF)
    s.row.watch.onWrite(stored, stored)
    s.rest({ reason: 'no work' })
    await s.t.until(MINUTE)
    s.restUntil(MINUTE + 1000)
    expect(s.host.onSettled).not.toHaveBeenCalled()
    s.rest({ reason: 'no work' })
    expect(s.host.onSettled).toHaveBeenCalledOnce()
  })
})

describe('a lost record', () => {
  it('is left to other processes for refreshMs and 15 s from when it was first missed', async () => {
    await s.t.until(1000)
    read('intact')
    expect([s.row.watch.holdMs(DUE), s.host.onLoss.mock.calls]).toEqual([0, []])
    read('lost')
    expect(s.host.onLoss).toHaveBeenCalledOnce()
    await s.t.until(6000)
    read('lost')
    s.row.watch.onLocked()
    expect(s.row.watch.holdMs(DUE)).toBe(REFRESH_MS + 10_000)
    expect(s.host.onLoss).toHaveBeenCalledOnce()
    await s.t.until(MINUTE)
    expect(s.row.watch.holdMs(DUE)).toBe(0)
  })

  it('is left to them for one list and 15 s after a longer recovery pause', async () => {
    s.host.lister.durationMs = 2000
    read('lost')
    await s.t.until(MINUTE)
    s.row.watch.onLocked()
    expect(s.row.watch.holdMs(DUE)).toBe(17_000)
    await s.t.clock.advance(17_000)
    read('lost')
    s.row.watch.onLocked()
    expect(s.row.watch.holdMs(DUE)).toBe(0)
  })

  it.each([
    ['another process', () => read('intact')],
    ['this process', () => s.row.watch.onWrite(undefined, historyOf([]))],
  ])('delays no work once %s has restored it', (_, restore) => {
    read('lost')
    s.row.watch.onLocked()
    restore()
    expect(s.row.watch.holdMs(DUE)).toBe(0)
  })
})

describe('while a lost record is left to other processes, a step that', () => {
  const idle = historyOf([])
  const due = historyOf([], { nextTick: 0 })
  const start = { tick: 0, attempt: 1 } as NonNullable<Step['start']>
  const stepOf = (fields: Partial<Step>): Step => ({ ...DUE, wakeAt: HOUR, ...fields })

  beforeEach(() => {
    read('lost')
    s.row.watch.onLocked()
  })

  it.each<[string, Partial<Step>]>([
    ['starts a run', { start }],
    ['waits for a slot', { wakeAt: 0 }],
    ['changes a copy with a due tick', { basis: due, history: idle }],
  ])('%s is held back until that time has passed', async (_, fields) => {
    const step = stepOf(fields)
    expect(s.row.watch.holdMs(step)).toBe(REFRESH_MS + 15_000)
    expect(s.row.watch.mayStore(step)).toBe(false)
    await s.t.clock.advance(REFRESH_MS + 15_000)
    expect(s.row.watch.mayStore(step)).toBe(true)
  })

  it.each<[string, Partial<Step>]>([
    ['has no copy', { history: idle }],
    ['writes its copy back unchanged', { basis: due, history: due }],
    ['changes a copy without open work', { basis: idle, history: { ...idle, nextTick: HOUR } }],
    ['stores the outcome of its own run', { wakeAt: 0, hasUnstoredRun: true }],
  ])('%s may store at once', (_, fields) => {
    expect(s.row.watch.holdMs(stepOf(fields))).toBe(0)
    expect(s.row.watch.mayStore(stepOf(fields))).toBe(true)
  })

  it('stores the outcome of its own run may not start another one', () => {
    expect(s.row.watch.mayStore(stepOf({ start, hasUnstoredRun: true }))).toBe(false)
  })
})

it('reports each phase of a record that is lost and restored', () => {
  const { watch } = s.row
  read('lost')
  expect(watch.phase).toBe('lost')
  watch.onLocked()
  expect(watch.phase).toBe('restorable')
  read('intact')
  expect(watch.phase).toBe('intact')
})

describe('after a loss that is noticed at 01:00, a tick', () => {
  const RECOVERED = HOUR - 10_000
  const starting = (tick: number, fields: Partial<Step> = {}): Step => ({
    ...DUE,
    basis: historyOf([], { nextTick: tick }),
    history: historyOf([], { nextTick: 2 * HOUR }),
    start: { tick, attempt: 1 } as NonNullable<Step['start']>,
    ...fields,
  })

  /** Whether the step is held back once the mutex is free, `delayMs` after the first read. */
  async function isHeld(step: Step, recoveredAt?: number, delayMs = 5000): Promise<boolean> {
    await s.t.until(HOUR)
    read('lost')
    await s.t.clock.advance(delayMs)
    read('lost', recoveredAt)
    s.row.watch.onLocked()
    expect(s.row.watch.mayStore(step)).toBe(s.row.watch.holdMs(step) === 0)
    return !s.row.watch.mayStore(step)
  }

  it.each([
    ['after the recovery', RECOVERED + 1, RECOVERED, false],
    ['after that read, on any engine', HOUR + 1, undefined, false],
    ['before the recovery', RECOVERED, RECOVERED, true],
    ['before that read, if the time of the recovery is unknown', HOUR, undefined, true],
    ['before a second recovery', HOUR + 1, HOUR + 2000, true],
    ['after a recovery that is too old to explain the loss', HOUR, HOUR - 3 * MINUTE, true],
  ])('that fell due %s', async (_, tick, recoveredAt, expected) => {
    expect(await isHeld(starting(tick), recoveredAt)).toBe(expected)
  })

  it.each([
    ['read', () => read('intact')],
    ['written', () => s.row.watch.onWrite(undefined, historyOf([], { revision: HOUR - 5000 }))],
  ])('is held back if its record was %s after the recovery', async (_, see) => {
    await s.t.until(HOUR - 5000)
    see()
    expect(await isHeld(starting(HOUR), RECOVERED)).toBe(true)
  })

  it('is held back if the engine has since had time for another loss', async () => {
    expect(await isHeld(starting(HOUR + 1), undefined, 3 * MINUTE)).toBe(true)
  })

  it.each<[string, object]>([
    ['an edit', { history: historyOf([], { nextTick: 2 * HOUR, schedule: { everyMs: 7 } }) }],
    ['an earlier tick that waits', { history: historyOf([], { nextTick: 0 }), start: undefined }],
    ['an earlier tick', { start: { tick: RECOVERED, attempt: 1 } }],
    ['a request', { start: { tick: HOUR, attempt: 1, requestedAt: HOUR } }],
  ])('is held back if the plan adds %s to the copy', async (_, fields) => {
    expect(await isHeld(starting(HOUR, fields), RECOVERED)).toBe(true)
  })
})
