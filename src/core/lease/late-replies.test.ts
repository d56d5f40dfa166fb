import type { Engine } from 'holdfast'
import { memory } from 'holdfast/memory'
import { describe, expect, it } from 'vitest'
import { rig } from '../../../test/support/rig.ts'
import { sleep } from '../contract/clock.ts'

/** A process whose renewals are answered this much later than they ran; the first is number 1. */
function late(delayMs: (renewal: number) => number) {
  const { clock, store, process } = rig()
  const inner = memory({ clock, store })
  const sentAt: number[] = []
  const renew: Engine['renew'] = async (places) => {
    const number = sentAt.push(clock.now())
    const standings = await inner.renew(places)
    await sleep(clock, delayMs(number))
    return standings
  }
  const engine = Object.assign(memory({ clock, store }), { renew })
  return { clock, sentAt, ...process({ engine }) }
}

describe('renewals whose replies are late', () => {
  it('leave by the clock, so that a delay of half the ttl ends no lease', async () => {
    const { clock, holdfast, sentAt, told } = late(() => 500)
    const lease = await holdfast.mutex('m').acquire({ ttlMs: 1000 })
    await clock.advance(30_000)
    expect(lease.held).toBe(true)
    expect(told).toEqual(['granted: m'])
    // Three in a ttl, not more for being late.
    expect(sentAt.length).toBeGreaterThanOrEqual(85)
    expect(sentAt.length).toBeLessThanOrEqual(95)
  })

  it('may come out of order: an earlier one never shortens what a later one said', async () => {
    const delays = [500, 10]
    const { clock, holdfast, sentAt, told } = late((number) => delays[number - 1] ?? 60_000)
    const lease = await holdfast.mutex('m').acquire({ ttlMs: 1000 })
    while (sentAt.length < 2) await clock.advance(1)
    await clock.advance(10)
    const [first = 0, second = 0] = sentAt
    expect(lease.remainingMs).toBeCloseTo(second + 1000 - 12 - clock.now())
    // Now the answer to the first one comes.
    await clock.advance(first + 500 - clock.now())
    expect(lease.remainingMs).toBeCloseTo(second + 1000 - 12 - clock.now())
    await clock.advance(lease.remainingMs - 1)
    expect(lease.held).toBe(true)
    await clock.advance(2)
    expect(lease.held).toBe(false)
    expect(told).toEqual(['granted: m', 'lost: expired'])
  })

  it('put nothing in jeopardy by a failure that a later success has outdone', async () => {
    const { clock, store, process } = rig()
    const inner = memory({ clock, store })
    let count = 0
    const renew: Engine['renew'] = async (places) => {
      if (++count > 1) return await inner.renew(places)
      await sleep(clock, 600)
      throw new Error('no answer')
    }
    const engine = Object.assign(memory({ clock, store }), { renew })
    const { holdfast, told } = process({ engine })
    const lease = await holdfast.mutex('m').acquire({ ttlMs: 1000 })
    await clock.advance(5_000)
    expect(lease.state).toBe('held')
    expect(told).toEqual(['granted: m'])
  })
})
