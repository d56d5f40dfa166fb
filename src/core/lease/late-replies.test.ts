import type { Engine } from 'holdfast'
import { memory } from 'holdfast/memory'
import { describe, expect, it } from 'vitest'
import { rig } from '../../../test/support/simulation/rig.ts'
import { sleep } from '../contract/clock.ts'

/** A process whose renewal replies are delayed. Renewals are numbered from 1. */
function withLateReplies(delayMs: (renewal: number) => number) {
  const { clock, store, process } = rig()
  const inner = memory({ clock, store })
  const sentAt: number[] = []
  const renew: Engine['renew'] = async (entries) => {
    const number = sentAt.push(clock.now())
    const statuses = await inner.renew(entries)
    await sleep(clock, delayMs(number))
    return statuses
  }
  const engine = Object.assign(memory({ clock, store }), { renew })
  return { clock, sentAt, ...process({ engine }) }
}

describe('renewals whose replies are late', () => {
  it('are sent on schedule, so a delay of half the TTL does not lose the lease', async () => {
    const { clock, holdfast, sentAt, events } = withLateReplies(() => 500)
    const lease = await holdfast.mutex('m').acquire({ ttlMs: 1000 })
    await clock.advance(30_000)
    expect(lease.held).toBe(true)
    expect(events).toEqual(['granted: m'])
    // Three renewals per TTL: late replies cause no extra ones.
    expect(sentAt.length).toBeGreaterThanOrEqual(85)
    expect(sentAt.length).toBeLessThanOrEqual(95)
  })

  it('do not shorten the lease if the replies arrive out of order', async () => {
    const delays = [500, 10]
    const { clock, holdfast, sentAt, events } = withLateReplies(
      (number) => delays[number - 1] ?? 60_000,
    )
    const lease = await holdfast.mutex('m').acquire({ ttlMs: 1000 })
    while (sentAt.length < 2) await clock.advance(1)
    await clock.advance(10)
    const [first = 0, second = 0] = sentAt
    expect(lease.remainingMs).toBeCloseTo(second + 1000 - 12 - clock.now())
    // The reply to the first renewal arrives now.
    await clock.advance(first + 500 - clock.now())
    expect(lease.remainingMs).toBeCloseTo(second + 1000 - 12 - clock.now())
    await clock.advance(lease.remainingMs - 1)
    expect(lease.held).toBe(true)
    await clock.advance(2)
    expect(lease.held).toBe(false)
    expect(events).toEqual(['granted: m', 'lost: expired'])
  })

  it('do not put the lease in jeopardy if one fails after a later one succeeded', async () => {
    const { clock, store, process } = rig()
    const inner = memory({ clock, store })
    let count = 0
    const renew: Engine['renew'] = async (entries) => {
      if (++count > 1) return await inner.renew(entries)
      await sleep(clock, 600)
      throw new Error('no answer')
    }
    const engine = Object.assign(memory({ clock, store }), { renew })
    const { holdfast, events } = process({ engine })
    const lease = await holdfast.mutex('m').acquire({ ttlMs: 1000 })
    await clock.advance(5_000)
    expect(lease.state).toBe('held')
    expect(events).toEqual(['granted: m'])
  })
})
