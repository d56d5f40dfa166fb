import { expect, it } from 'vitest'
import type { Clock } from '../../../core/contract/clock.ts'
import type { QueueEntry } from '../../../core/contract/engine.ts'
import { queueEntry } from '../../../testing/contract/steps.ts'
import { HeldLeases } from './held-leases.ts'

it('does not restart a minimum hold that ended while its reclaim was in flight', () => {
  let now = 0
  const leases = new HeldLeases({ now: () => now } as Clock)
  const entry = queueEntry('a', { ttlMs: 100, minHoldMs: 1000 })
  const lease = leases.track(entry, { state: 'held', fence: 1, deadline: 100 }, 'old')
  now = 999
  expect(leases.get(entry)).toBe(lease)
  now = 1001
  leases.track(entry, { state: 'held', fence: 1, deadline: 1000 }, 'new', lease)
  expect(leases.get(entry)).toBeUndefined()
})

it('counts the lock delay of an expired lease from its expiry, however often it is restored', () => {
  let now = 0
  const leases = new HeldLeases({ now: () => now } as Clock)
  const entry = queueEntry('a', { ttlMs: 100, lockDelayMs: 500, minHoldMs: 1000 })
  const lease = leases.track(entry, { state: 'held', fence: 1, deadline: 100 }, 'old')
  const restoreAt = (time: number) => {
    now = time
    const rest = leases.remainderOf(lease)
    leases.track(rest, { state: 'held', fence: 1, deadline: now + rest.ttlMs }, 'new', lease)
    return [rest.ttlMs, rest.lockDelayMs]
  }
  expect([40, 200, 400, 700].map(restoreAt)).toEqual([
    [60, 500],
    [1, 400],
    [1, 201],
    [1, 0],
  ])
})

it('keeps watching a valid lease whose evicted token was replaced', () => {
  const leases = new HeldLeases({ now: () => 0 } as Clock)
  const entry = queueEntry('a')
  const lease = leases.track(entry, { state: 'held', fence: 1, deadline: 100 }, 'id')
  leases.watch(lease)
  leases.track(entry, { state: 'held', fence: 2, deadline: 100 }, 'id', lease)
  expect(leases.watched()).toMatchObject([{ fence: 2 }])
})

it('keeps the leases of two locks apart if they have the same identity', () => {
  const leases = new HeldLeases({ now: () => 0 } as Clock)
  const first = queueEntry('a')
  const second = { ...first, name: `${first.name} 2` }
  leases.track(first, { state: 'held', fence: 1, deadline: 100 }, 'id')
  leases.watch(leases.track(second, { state: 'held', fence: 2, deadline: 100 }, 'id'))
  expect([leases.isWatched(first), leases.isWatched(second)]).toEqual([false, true])
  leases.delete(first)
  expect(leases.get(first)).toBeUndefined()
  expect(leases.getValid(second)).toMatchObject({ fence: 2 })
})

it.each([
  ['released', 'held', 0],
  ['held', 'renewed', 100],
] as const)(
  'forgets the oldest %s leases beyond its limit, but not a %s one',
  (state, _, renewEvery) => {
    const leases = new HeldLeases({ now: () => 0 } as Clock, 500)
    const watch = (entry: QueueEntry) => {
      const lease = leases.track(entry, { state: 'held', fence: 1, deadline: 100 }, 'id')
      leases.watch(lease)
      return lease
    }
    const kept = queueEntry('import')
    const others = Array.from({ length: 5000 }, (_, n) => queueEntry(`${n}`, { minHoldMs: 1000 }))
    watch(kept)
    for (const [n, other] of others.entries()) {
      watch(other).state = state
      expect(leases.isWatched(kept)).toBe(true)
      if (renewEvery > 0 && n % renewEvery === 0) watch(kept)
    }
    const remaining = others.filter((other) => leases.get(other) !== undefined)
    expect(remaining.length).toBeLessThanOrEqual(1002)
    expect(remaining.slice(-490)).toEqual(others.slice(-490))
  },
)
