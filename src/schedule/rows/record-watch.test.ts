import { beforeEach, describe, expect, it } from 'vitest'
import { historyOf } from '../../../test/support/job-history.ts'
import { OFF, REFRESH_MS, singleRow } from '../../../test/support/single-row.ts'
import { HOUR, MINUTE } from '../../../test/support/tenants.ts'
import type { Step } from '../claiming/source.ts'

/** A step whose tick waits for a slot. */
const DUE = { wakeAt: 0, nowMs: 0, hasUnstoredRun: false } as Step

let s: ReturnType<typeof singleRow>
beforeEach(() => {
  s = singleRow()
})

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
    s.row.watch.onRead('intact')
    expect([s.row.watch.holdMs(DUE), s.host.onLoss.mock.calls]).toEqual([0, []])
    s.row.watch.onRead('lost')
    expect(s.host.onLoss).toHaveBeenCalledOnce()
    await s.t.until(6000)
    s.row.watch.onRead('lost')
    s.row.watch.onLocked()
    expect(s.row.watch.holdMs(DUE)).toBe(REFRESH_MS + 10_000)
    expect(s.host.onLoss).toHaveBeenCalledOnce()
    await s.t.until(MINUTE)
    expect(s.row.watch.holdMs(DUE)).toBe(0)
  })

  it('is left to them for one list and 15 s after a longer recovery pause', async () => {
    s.host.lister.durationMs = 2000
    s.row.watch.onRead('lost')
    await s.t.until(MINUTE)
    s.row.watch.onLocked()
    expect(s.row.watch.holdMs(DUE)).toBe(17_000)
    await s.t.clock.advance(17_000)
    s.row.watch.onRead('lost')
    s.row.watch.onLocked()
    expect(s.row.watch.holdMs(DUE)).toBe(0)
  })

  it.each([
    ['another process', () => s.row.watch.onRead('intact')],
    ['this process', () => s.row.watch.onWrite(undefined, historyOf([]))],
  ])('delays no work once %s has restored it', (_, restore) => {
    s.row.watch.onRead('lost')
    s.row.watch.onLocked()
    restore()
    expect(s.row.watch.holdMs(DUE)).toBe(0)
  })
})
