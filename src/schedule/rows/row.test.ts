import { beforeEach, describe, expect, it, vi } from 'vitest'
import { historyOf } from '../../../test/support/job-history.ts'
import { warningsOf } from '../../../test/support/jobs.ts'
import { HOUR, MINUTE, Tenants } from '../../../test/support/tenants.ts'
import { MANUAL_TIMING } from '../../core/jobs/history.ts'
import { familySettings } from '../options/options.ts'
import { type Ticks, ticksOf } from '../timing/ticks.ts'
import { Lister } from './lister.ts'
import { type Listing, Row, type RowHost } from './row.ts'
import { Slots } from './slots.ts'

const REFRESH_MS = 30_000
const NEVER = Number.POSITIVE_INFINITY

const on = (everyMs = HOUR): Listing => ({
  phase: 'on',
  ticks: ticksOf({ everyMs }) as Ticks,
  data: { id: 'a' },
})
const [OFF, MISSING, INVALID] = [
  { phase: 'off' },
  { phase: 'missing' },
  { phase: 'invalid' },
] as const

const [onLoss, onSettled] = [vi.fn(), vi.fn()]
let t: Tenants
let host: RowHost
let row: Row
let previous: number
let wake: AbortController

/** Applies a list that began at `latest`. Returns whether the job plans again. */
function list(listing: Listing, latest = t.clock.now(), followsGap = false): boolean {
  const times = { first: 0, previous, latest, followsGap }
  previous = latest
  return row.update(listing, times)
}

/** The result says whether the job has gone on to its next step. */
function rest(delayMs: number, dueAt?: number): { hasEnded: boolean } {
  const state = { hasEnded: false }
  wake = new AbortController()
  void row.rest(delayMs, dueAt, wake.signal).then(() => (state.hasEnded = true))
  return state
}

async function isSlotFree(): Promise<boolean> {
  let isFree = false
  host.slots.request(0, () => {
    isFree = true
    host.slots.release()
  })
  await t.clock.advance(0)
  return isFree
}

beforeEach(() => {
  onLoss.mockClear()
  onSettled.mockClear()
  t = new Tenants()
  const { runtime } = warningsOf(t.observer, t.warnings)
  const settings = familySettings('r', { list: () => [], refreshMs: REFRESH_MS })
  host = {
    runtime,
    settings,
    lister: new Lister(runtime, settings, runtime.stopping),
    slots: new Slots(runtime, 1, () => true),
    onLoss,
    onError: vi.fn(),
    onSettled,
  }
  row = new Row(host, 'r:a', 'a', { first: 0, previous: 0, latest: 0, followsGap: false })
  previous = 0
  list(on())
})

describe('a list', () => {
  it('makes the job plan again only if the timing has changed, or the row is switched', () => {
    const lists = [on(), on(MINUTE), INVALID, on(MINUTE), MISSING, OFF, OFF, on(MINUTE)]
    const plans = lists.map((listing, index) => list(listing, 1000 * (index + 1)))
    expect(plans).toEqual([false, true, false, false, false, true, false, true])
  })

  it('dates an edit from the list before it', () => {
    list(on(), 1000)
    list(on(MINUTE), 2000)
    list(on(MINUTE), 3000)
    expect(row.changedAt).toBe(1000)
  })

  it('switches a row off once it has been missing for refreshMs', () => {
    list(MISSING, 1000)
    list(MISSING, 999 + REFRESH_MS)
    expect([row.phase, row.absence.kind, row.listedAt]).toEqual(['missing', 'brief', -1])
    list(MISSING, 1000 + REFRESH_MS)
    expect([row.phase, row.absence.from, row.listedAt]).toEqual(['off', 1000, 1000 + REFRESH_MS])
  })

  it.each([
    [REFRESH_MS - 1, 'brief'],
    [REFRESH_MS, 'off'],
  ])('takes a row that the lists of the first %i ms lacked for %s', (until, kind) => {
    const times = { first: 0, previous: until, latest: until + 1000, followsGap: false }
    expect(new Row(host, 'r:b', 'b', times).absence).toEqual({ from: 0, until, kind })
  })

  it.each([MISSING, INVALID])('leaves a row off that then becomes $phase', (listing) => {
    list(OFF, 1000)
    list(listing, 2000)
    expect([row.phase, row.absence]).toEqual(['off', { from: 1000, until: 2000, kind: 'off' }])
  })

  it('lets nothing start while the row is invalid, and remembers since when', () => {
    for (const latest of [1000, 2000]) list(INVALID, latest)
    expect([row.listedAt, row.absence]).toEqual([-1, { from: 1000, until: 2000, kind: 'invalid' }])
  })

  it.each([
    ['it was off', [OFF, OFF], false, { seenAt: 3000, addedAt: 2000 }],
    ['it was missing for a moment', [on(), MISSING], false, { seenAt: 3000, addedAt: 0 }],
    ['an outage', [on(), on()], true, { seenAt: 3000, addedAt: 0 }],
    ['nothing happened', [on(), on()], false, { seenAt: 0, addedAt: 0 }],
  ])('knows since when the row is on after %s', (_, lists, followsGap, times) => {
    for (const [index, listing] of lists.entries()) list(listing, 1000 * (index + 1))
    list(on(), 3000, followsGap)
    expect(row).toMatchObject(times)
  })

  it.each([
    ['would delay it', 45_000, 20_000, true],
    ['would delay it by a second at most', 30_000, 1000, false],
    ['is in time for the next list', HOUR, 20_000, false],
    ['has made it due', 10_000, 20_000, true],
    ['has made it due just before the timer', 500, 20_000, false],
    ['goes back', 10_000, -5000, false],
  ])("wakes sleeping work if a step of the engine's clock %s: %s", (_, dueAt, stepMs, wakes) => {
    rest(dueAt, dueAt)
    host.lister.offsetMs = stepMs
    expect(list(on(), stepMs)).toBe(wakes)
  })
})

describe('due work', () => {
  it('asks for a list from its time, and then takes a slot until the next rest', async () => {
    const demand = vi.spyOn(host.lister, 'demand')
    const state = rest(1000, 1000)
    await t.until(1000)
    list(on(), 999)
    expect([await isSlotFree(), state.hasEnded, demand.mock.lastCall]).toEqual([
      true,
      false,
      [1000],
    ])
    list(on(), 1000)
    await t.clock.advance(0)
    expect([state.hasEnded, row.hasSlot, await isSlotFree()]).toEqual([true, true, false])
    rest(HOUR)
    expect([row.hasSlot, await isSlotFree()]).toEqual([false, true])
  })

  it('takes no slot once its row is off', async () => {
    const state = rest(1000, 1000)
    await t.until(1000)
    list(OFF)
    await t.clock.advance(0)
    expect([state.hasEnded, row.hasSlot]).toEqual([true, false])
  })

  it.each([
    ['its row is missing', () => list(MISSING)],
    ['the job has been woken', () => wake.abort()],
  ])('passes on a slot that arrives when %s', async (_, interrupt) => {
    host.slots.request(0, () => {})
    rest(0, 0)
    await t.clock.advance(0)
    interrupt()
    await t.clock.advance(0)
    host.slots.release()
    await t.clock.advance(0)
    expect(await isSlotFree()).toBe(true)
  })

  it('asks for one slot, however many lists arrive while it waits', async () => {
    const request = vi.spyOn(host.slots, 'request')
    host.slots.request(0, () => {})
    rest(0, 0)
    for (const _ of [1, 2]) await t.clock.advance(1000).then(() => list(on()))
    expect(request).toHaveBeenCalledTimes(2)
  })

  it('adds no slot when a job rests that had none', async () => {
    host.slots.request(0, () => {})
    await t.clock.advance(0)
    rest(HOUR)
    expect(await isSlotFree()).toBe(false)
  })
})

it('does not wait for the next list if its job was stopped during a failed step', async () => {
  const hasEnded = vi.fn()
  void row.waitForNextList(AbortSignal.abort()).then(hasEnded)
  await t.clock.advance(0)
  expect(hasEnded).toHaveBeenCalled()
})

describe('a job without due work', () => {
  it('takes its next step without a slot', async () => {
    const state = rest(1000)
    await t.until(1000)
    expect([state.hasEnded, row.hasSlot]).toEqual([true, false])
  })

  it('goes on after its last tick, because runJob can still start it', () => {
    rest(NEVER, NEVER)
    expect(onSettled).not.toHaveBeenCalled()
  })

  it('takes another step if it was woken while it switched the row off', async () => {
    list(OFF)
    await row.rest(NEVER, NEVER, AbortSignal.abort())
    expect(onSettled).not.toHaveBeenCalled()
  })
})

describe('a write', () => {
  const stored = historyOf([])

  /** The minutes at which an idle job reads its record. */
  async function checks(): Promise<number[]> {
    const minutes: number[] = []
    let state = rest(HOUR, HOUR)
    for (const minute of [1, 2, 3, 4]) {
      await t.clock.advance(MINUTE)
      if (!state.hasEnded) continue
      minutes.push(minute)
      state = rest(HOUR, HOUR)
    }
    return minutes
  }

  it.each([
    ['of a new record', undefined, [1]],
    ['of the same timing', stored, [1]],
    ['of another timing', historyOf([], { schedule: { everyMs: 5 } }), [1, 2]],
  ])('%s is read again', async (_, before, minutes) => {
    await t.until(10 * MINUTE)
    row.onWrite(before, stored)
    row.onWrite(stored, stored)
    expect(await checks()).toEqual(minutes)
  })

  it('is read again before the job of a row that is off ends', async () => {
    list(OFF)
    row.onWrite(stored, stored)
    rest(NEVER, NEVER)
    await t.until(MINUTE)
    rest(1000, MINUTE + 1000)
    expect(onSettled).not.toHaveBeenCalled()
    rest(NEVER, NEVER)
    expect(onSettled).toHaveBeenCalledOnce()
  })

  it('warns of differing lists only if it switches the row on again', () => {
    const off = { since: 1000, timing: stored.schedule }
    const fields = { family: 'r', graceMs: 0, listedAt: 1000 + REFRESH_MS, off }
    const before = historyOf([], { schedule: MANUAL_TIMING, row: fields })
    row.onWrite(before, before)
    expect(t.warnings).toEqual([])
    row.onWrite(before, stored)
    expect(t.warnings).toEqual([expect.stringMatching(/^job-conflict/)])
  })
})

describe('a lost record', () => {
  it('is left to other processes for refreshMs and 15 s from when it was first missed', async () => {
    await t.until(1000)
    row.onRead('intact')
    expect([row.lossHoldMs, onLoss.mock.calls]).toEqual([0, []])
    row.onRead('lost')
    expect(onLoss).toHaveBeenCalledOnce()
    await t.until(6000)
    row.onRead('lost')
    row.onLocked()
    expect(row.lossHoldMs).toBe(REFRESH_MS + 10_000)
    expect(onLoss).toHaveBeenCalledOnce()
    await t.until(MINUTE)
    expect(row.lossHoldMs).toBe(0)
  })

  it('is left to them for one list and 15 s after a longer recovery pause', async () => {
    host.lister.durationMs = 2000
    row.onRead('lost')
    await t.until(MINUTE)
    row.onLocked()
    expect(row.lossHoldMs).toBe(17_000)
    await t.clock.advance(17_000)
    row.onRead('lost')
    row.onLocked()
    expect(row.lossHoldMs).toBe(0)
  })

  it.each([
    ['another process', () => row.onRead('intact')],
    ['this process', () => row.onWrite(undefined, historyOf([]))],
  ])('delays no work once %s has restored it', (_, restore) => {
    row.onRead('lost')
    row.onLocked()
    restore()
    expect(row.lossHoldMs).toBe(0)
  })
})
