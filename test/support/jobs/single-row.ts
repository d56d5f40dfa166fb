import { vi } from 'vitest'
import type { Listing } from '../../../src/schedule/families/listed-row.ts'
import { Lister } from '../../../src/schedule/families/lister.ts'
import { Row } from '../../../src/schedule/families/row.ts'
import { Slots } from '../../../src/schedule/families/slots.ts'
import { TimerQueue } from '../../../src/schedule/families/timer-queue.ts'
import type { Rest } from '../../../src/schedule/loop/cadence.ts'
import { familySettings } from '../../../src/schedule/options/options.ts'
import { intervalTicks } from '../../../src/schedule/timing/ticks.ts'
import { warningsOf } from './jobs.ts'
import { HOUR, Tenants } from './tenants.ts'

export const REFRESH_MS = 30_000
export const OFF = { phase: 'off' } as const
export const MISSING = { phase: 'missing' } as const
export const INVALID = { phase: 'invalid' } as const

export function on(everyMs = HOUR): Listing {
  return { phase: 'on', ticks: intervalTicks(everyMs), data: { id: 'a' } }
}

/** A row of a family with one slot. The test plays the part of its lists and its loop. */
export function singleRow(first: Listing = on(), scheduledAt = 0) {
  const t = new Tenants()
  const { runtime } = warningsOf(t.observer, t.warnings)
  const settings = familySettings('r', { list: () => [], refreshMs: REFRESH_MS })
  const host = {
    runtime,
    settings,
    lister: new Lister(runtime, settings, runtime.stopping),
    slots: new Slots(runtime, 1, () => true),
    timers: new TimerQueue(runtime.clock),
    controls: { isDeferred: false, resumedAt: undefined },
    onLoss: vi.fn(),
    onSettled: vi.fn(),
  }
  let times = { scheduledAt, previousBeganAt: scheduledAt, beganAt: scheduledAt, followsGap: false }
  const row = new Row(host, 'r:a', 'a', times)

  /** Applies a list. Returns whether the job plans again. */
  function list(listing: Listing, beganAt = t.clock.now(), followsGap = false): boolean {
    times = { scheduledAt, previousBeganAt: times.beganAt, beganAt, followsGap }
    host.lister.latest = times
    return row.update(listing, times)
  }

  /** Ends a step. The result says whether the job has gone on to its next one. */
  function rest(next: Rest): { hasEnded: boolean } {
    const state = { hasEnded: false }
    row.cadence.endRest()
    row.cadence.endStep()
    row.cadence.startRest(next, () => {
      row.cadence.endRest()
      state.hasEnded = true
    })
    return state
  }

  function restUntil(dueAt: number): { hasEnded: boolean } {
    return rest({ reason: 'not due', delayMs: dueAt - t.clock.now(), dueAt })
  }

  list(first, scheduledAt)
  return { t, host, row, list, rest, restUntil }
}
