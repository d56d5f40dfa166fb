import { describe, expect, it } from 'vitest'
import { SimulatedClock } from '../../testing/time/simulated-clock.ts'
import { MAX_OVERFLOW, Slots } from './slots.ts'

const clock = new SimulatedClock()

/** Queues requests that may overflow, and returns the slots that they get. */
function enqueue(slots: Slots, count: number, operation = 'read'): (string | undefined)[] {
  const sent: (string | undefined)[] = []
  for (let index = 0; index < count; index++) {
    slots.wait({ operation, mayOverflow: true, resolve: (slot) => sent.push(slot), reject() {} })
  }
  return sent
}

function takeAll(slots: Slots, isRenewal: boolean): string[] {
  const slot = slots.take(isRenewal)
  return slot === undefined ? [] : [slot, ...takeAll(slots, isRenewal)]
}

describe('Slots', () => {
  it('reserves the last slot for renewals, unless it is the only one', () => {
    const slots = new Slots(5, clock)
    expect(new Set(takeAll(slots, false)).size).toBe(4)
    expect(takeAll(slots, true)).toHaveLength(1)
    expect(takeAll(new Slots(1, clock), false)).toHaveLength(1)
  })

  it('tries abandoned slots one at a time, in turn, until they prove free', () => {
    const slots = new Slots(3, clock)
    const all = takeAll(slots, true)
    for (const slot of all) slots.release(slot, 'abandoned')
    for (const slot of all) {
      expect(takeAll(slots, true)).toEqual([slot])
      slots.release(slot, 'unchanged')
    }
    slots.release(slots.take(false) as string, 'free')
    slots.reclaim(all[1] as string)
    expect(takeAll(slots, true)).toHaveLength(3)
  })

  it('serves renewals first, and lets them wait through a stall', () => {
    const slots = new Slots(1, clock)
    const slot = slots.take(false) as string
    const events: string[] = []
    for (const name of ['call', 'renewal 1', 'renewal 2', 'renewal 3']) {
      slots.wait({
        operation: name === 'call' ? 'acquire' : 'renew',
        mayOverflow: false,
        resolve: () => events.push(`${name} runs`),
        reject: () => events.push(`${name} fails`),
      })
    }
    slots.release(slot, 'free')
    slots.rejectWaiting('except renewals')
    slots.release(slot, 'abandoned')
    slots.rejectWaiting('all')
    expect(events).toEqual(['renewal 1 runs', 'call fails', 'renewal 2 runs', 'renewal 3 fails'])
  })

  it('lets requests overflow only if the slots turn over slowly, and up to a limit', async () => {
    const slots = new Slots(5, clock)
    const [slot] = takeAll(slots, false) as [string]
    const sent = enqueue(slots, 200)
    for (let elapsedMs = 0; elapsedMs < 100; elapsedMs++) {
      slots.release(slot, 'free')
      await clock.advance(1)
    }
    expect(sent.splice(0)).toEqual(Array(100).fill(slot))
    await clock.advance(1000)
    expect(sent.splice(0)).toEqual(Array(MAX_OVERFLOW).fill(undefined))
    slots.endOverflow()
    await clock.advance(1000)
    expect(sent).toEqual([undefined])
  })

  it('withholds one slot key from overflow calls, whichever slot is released last', () => {
    const slots = new Slots(5, clock)
    const all = takeAll(slots, true)
    expect(enqueue(slots, 1, 'renew')).toEqual([undefined])
    for (const slot of all) slots.release(slot, 'free')
    // A statement that may run under another's key must not keep it indefinitely.
    expect(slots.areScarce).toBe(true)
    const keys = [undefined, ...takeAll(slots, false)].flatMap((slot) => slots.keysFor(slot, false))
    expect(new Set(keys).size).toBe(4)
    expect(slots.keysFor(undefined, true)).toHaveLength(5)
  })
})
