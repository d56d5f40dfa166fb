import { beforeEach, describe, expect, it, vi } from 'vitest'
import { MISSING, OFF, on, singleRow } from '../../../test/support/jobs/single-row.ts'
import { HOUR } from '../../../test/support/jobs/tenants.ts'

let s: ReturnType<typeof singleRow>
beforeEach(() => {
  s = singleRow()
})

async function isSlotFree(): Promise<boolean> {
  let isFree = false
  s.host.slots.request(0, () => {
    isFree = true
    s.host.slots.release()
  })
  await s.t.clock.advance(0)
  return isFree
}

describe('a list', () => {
  it.each([
    ['would delay it', 45_000, 20_000, true],
    ['would delay it by a second at most', 30_000, 1000, false],
    ['is in time for the next list', HOUR, 20_000, false],
    ['would delay it when the next list is due', 50_000, 20_000, true],
    ['has made it due', 10_000, 20_000, true],
    ['has made it due just before the timer', 500, 20_000, false],
    ['goes back', 10_000, -5000, false],
  ])("wakes sleeping work if a step of the engine's clock %s: %s", (_, dueAt, stepMs, wakes) => {
    s.restUntil(dueAt)
    s.host.lister.offsetMs = stepMs
    expect(s.list(on(), stepMs)).toBe(wakes)
  })
})

describe('due work', () => {
  it('asks for a list from its time, and then takes a slot until the next rest', async () => {
    const demand = vi.spyOn(s.host.lister, 'demand')
    const state = s.restUntil(1000)
    await s.t.until(1000)
    s.list(on(), 999)
    expect([await isSlotFree(), state.hasEnded, demand.mock.lastCall]).toEqual([
      true,
      false,
      [1000],
    ])
    s.list(on(), 1000)
    await s.t.clock.advance(0)
    expect([state.hasEnded, s.row.cadence.hasSlot, await isSlotFree()]).toEqual([true, true, false])
    s.restUntil(HOUR)
    expect([s.row.cadence.hasSlot, await isSlotFree()]).toEqual([false, true])
  })

  it('takes no slot if the list that it has waited for edits its row', async () => {
    s.restUntil(1000)
    await s.t.until(1000)
    s.list(on(2 * HOUR))
    await s.t.clock.advance(0)
    expect(s.row.cadence.hasSlot).toBe(false)
  })

  it('has priority over other steps only while it holds a slot', async () => {
    s.restUntil(0)
    expect(s.row.cadence.priority).toBe('background')
    await s.t.clock.advance(0)
    expect(s.row.cadence.priority).toBe('blocking')
  })

  it.each([
    [{ reason: 'not due', delayMs: 0, dueAt: 0 }, 0],
    [{ reason: 'contended', delayMs: 0 }, 500],
  ] as const)('queues for a slot by its age, or last if contended: %o', async (rest, dueAt) => {
    const request = vi.spyOn(s.host.slots, 'request')
    await s.t.clock.advance(500)
    s.rest(rest)
    await s.t.clock.advance(0)
    expect(request.mock.lastCall?.[0]).toBe(dueAt)
  })

  it('takes no slot once its row is off', async () => {
    s.list(OFF)
    const state = s.restUntil(1000)
    await s.t.until(1000)
    s.list(OFF)
    await s.t.clock.advance(0)
    expect([state.hasEnded, s.row.cadence.hasSlot]).toEqual([true, false])
  })

  it.each([
    ['its row is missing', () => s.list(MISSING)],
    ['the job has been woken', () => s.row.cadence.endRest()],
  ])('passes on a slot that arrives when %s', async (_, interrupt) => {
    s.host.slots.request(0, () => {})
    s.restUntil(0)
    await s.t.clock.advance(0)
    interrupt()
    await s.t.clock.advance(0)
    s.host.slots.release()
    await s.t.clock.advance(0)
    expect(await isSlotFree()).toBe(true)
  })

  it('asks for one slot, however many lists arrive while it waits', async () => {
    const request = vi.spyOn(s.host.slots, 'request')
    s.host.slots.request(0, () => {})
    s.restUntil(0)
    for (const _ of [1, 2]) await s.t.clock.advance(1000).then(() => s.list(on()))
    expect(request).toHaveBeenCalledTimes(2)
  })

  it('adds no slot when a job rests that had none', async () => {
    s.host.slots.request(0, () => {})
    await s.t.clock.advance(0)
    s.restUntil(HOUR)
    expect(await isSlotFree()).toBe(false)
  })
})

describe('a job without due work', () => {
  it('takes its next step without a slot', async () => {
    const state = s.rest({ reason: 'recheck', delayMs: 1000 })
    await s.t.until(1000)
    expect([state.hasEnded, s.row.cadence.hasSlot]).toEqual([true, false])
  })

  it('is not woken by the timer of a rest that has ended', async () => {
    const state = s.rest({ reason: 'recheck', delayMs: 1000 })
    s.row.cadence.endRest()
    await s.t.until(1000)
    expect(state.hasEnded).toBe(false)
  })

  it('goes on after its last tick, because runJob can still start it', () => {
    s.rest({ reason: 'no work' })
    expect(s.host.onSettled).not.toHaveBeenCalled()
  })
})

describe('work that has found its mutex unavailable', () => {
  it('takes a slot again without waiting for another list', async () => {
    const state = s.rest({ reason: 'contended', delayMs: 1000 })
    await s.t.until(1000)
    expect(state.hasEnded).toBe(true)
    expect(s.row.cadence.hasSlot).toBe(true)
  })

  it('passes on a slot that arrives after its row has gone missing', async () => {
    s.host.slots.request(0, () => {})
    s.rest({ reason: 'contended', delayMs: 1000 })
    await s.t.until(1000)
    s.list(MISSING)
    s.host.slots.release()
    await s.t.clock.advance(0)
    expect(await isSlotFree()).toBe(true)
  })

  it('holds no slot while its row is missing, and continues when it returns', async () => {
    const state = s.rest({ reason: 'contended', delayMs: 1000 })
    s.list(MISSING)
    await s.t.until(1000)
    expect(await isSlotFree()).toBe(true)
    expect(state.hasEnded).toBe(false)
    s.list(on())
    await s.t.clock.advance(0)
    expect(state.hasEnded).toBe(true)
  })
})

it('repeats a failed step with the next list, and without a slot', async () => {
  const demand = vi.spyOn(s.host.lister, 'demandNext')
  const state = s.rest({ reason: 'outage', delayMs: 50 })
  await s.t.until(HOUR)
  expect(demand).toHaveBeenCalledOnce()
  expect(state.hasEnded).toBe(false)
  s.list(on())
  expect(state.hasEnded).toBe(true)
  expect(s.row.cadence.hasSlot).toBe(false)
})
