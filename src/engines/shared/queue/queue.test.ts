import { describe, expect, it } from 'vitest'
import { ALL, type Claim, type Shape } from '../../../core/contract/engine.ts'
import { LockQueue, type QueueContext } from './queue.ts'
import type { QueueStatus } from './status.ts'

const MUTEX: Shape = { kind: 'mutex', capacity: 1 }
const THREE: Shape = { kind: 'semaphore', capacity: 3 }

function claim(identity: string, details: Partial<Claim> = {}): Claim {
  return {
    name: 'lock',
    shape: MUTEX,
    permits: 1,
    identity,
    ttlMs: 100,
    waitTtlMs: 1_000,
    grantTtlMs: 50,
    minHoldMs: 0,
    lockDelayMs: 0,
    about: `about ${identity}`,
    wait: true,
    ...details,
  }
}

function at(nowMs: number, unreachable: readonly string[] = []): QueueContext {
  return {
    nowMs,
    nowMicros: nowMs * 1000,
    isReachable: (identity) => !unreachable.includes(identity),
  }
}

function notifications(queue: LockQueue): string[] {
  return queue.drainNotifications().map(({ place, grant, stays }) => {
    const what = stays ? 'due' : 'out'
    return `${place.identity} ${grant === null ? what : 'granted'}`
  })
}

const states = (...statuses: QueueStatus[]) => statuses.map(({ state }) => state).join(' ')

describe('fencing tokens', () => {
  it('follow the wall clock, but always exceed the previous token', () => {
    const queue = new LockQueue('mutex')
    expect(queue.acquire(claim('a'), at(7))).toEqual({ state: 'held', fence: 7_000, ttlMs: 100 })
    queue.release(claim('a'), at(7))
    expect(queue.acquire(claim('b'), at(7))).toMatchObject({ fence: 7_001 })
    queue.release(claim('b'), at(8))
    expect(queue.acquire(claim('c'), at(3))).toMatchObject({ fence: 7_002 })
  })

  it('continue from the token that the queue is created with', () => {
    expect(new LockQueue('mutex', 9_999).acquire(claim('a'), at(1))).toMatchObject({
      fence: 10_000,
    })
  })
})

describe('the shape of a queue', () => {
  it('has the largest capacity among its holders', () => {
    const queue = new LockQueue('semaphore')
    expect(queue.shape).toEqual({ kind: 'semaphore', capacity: 0 })
    const six = { kind: 'semaphore', capacity: 6 } as const
    queue.acquire(claim('a', { shape: THREE, permits: 3 }), at(0))
    queue.acquire(claim('b', { shape: six, permits: 3 }), at(0))
    queue.acquire(claim('c', { shape: THREE }), at(0))
    expect(queue.shape).toEqual(six)
  })
})

describe('the TTL of a queue entry', () => {
  it('expires exactly at its deadline', () => {
    const queue = new LockQueue('mutex')
    queue.acquire(claim('a'), at(0))
    expect(queue.acquire(claim('b', { wait: false }), at(99.9)).state).toBe('absent')
    expect(queue.acquire(claim('b', { wait: false }), at(100)).state).toBe('held')
    expect(queue.renew(claim('a'), at(100)).state).toBe('absent')
    expect([199.9, 200].map((nowMs) => queue.isHolder('b', nowMs))).toEqual([true, false])
  })

  it('restarts at each renewal, and is never shortened', () => {
    const queue = new LockQueue('mutex')
    queue.acquire(claim('a'), at(0))
    expect(queue.renew(claim('a'), at(60))).toMatchObject({ ttlMs: 100 })
    expect(queue.renew(claim('a', { ttlMs: 5 }), at(70))).toMatchObject({ ttlMs: 90 })
    expect(queue.renew(claim('a'), at(159)).state).toBe('held')
  })

  it("is grantTtlMs after a handoff, and ttlMs after the waiter's own request", () => {
    const queue = new LockQueue('mutex')
    queue.acquire(claim('a'), at(0))
    queue.acquire(claim('b'), at(0))
    queue.acquire(claim('c'), at(0))
    queue.release(claim('a'), at(1))
    const [granted, ...others] = queue.drainNotifications()
    expect(granted).toMatchObject({ place: { identity: 'b' }, grant: { ttlMs: 50 } })
    // The next waiter is woken, because it had planned to poll more than 50 ms later.
    expect(others).toMatchObject([{ place: { identity: 'c' }, grant: null, stays: true }])
    expect(queue.renew(claim('c'), at(51))).toMatchObject({ state: 'held', ttlMs: 100 })
    expect(queue.drainNotifications()).toEqual([])
  })

  it('restarts for a waiter when it renews or retries', () => {
    const queue = new LockQueue('mutex')
    queue.acquire(claim('a', { ttlMs: 10_000 }), at(0))
    queue.acquire(claim('b'), at(0))
    queue.acquire(claim('c'), at(0))
    queue.renew(claim('b'), at(900))
    queue.advance(at(1_000))
    expect(notifications(queue)).toEqual(['c out'])
    queue.acquire(claim('b'), at(1_800))
    queue.advance(at(2_799))
    expect(notifications(queue)).toEqual([])
    queue.advance(at(2_800))
    expect(notifications(queue)).toEqual(['b out'])
  })
})

describe('the first waiter', () => {
  it('is skipped if it is unreachable', () => {
    const queue = new LockQueue('mutex')
    for (const identity of ['a', 'b', 'c']) queue.acquire(claim(identity), at(0))
    queue.release(claim('a'), at(1, ['b']))
    expect(notifications(queue)).toEqual(['b out', 'c granted'])
    const ticket = 1
    expect(queue.acquire(claim('b', { ticket }), at(2))).toMatchObject({ state: 'waiting', ticket })
  })

  it('is woken when the waiter before it leaves', () => {
    const queue = new LockQueue('mutex')
    for (const identity of ['a', 'b', 'c', 'd']) queue.acquire(claim(identity), at(0))
    queue.release(claim('d'), at(1))
    expect(notifications(queue)).toEqual([])
    queue.release(claim('b'), at(1))
    expect(notifications(queue)).toEqual(['c due'])
  })

  it('gets the earliest time at which enough permits can be free', () => {
    const queue = new LockQueue('semaphore')
    const share = (identity: string, details: Partial<Claim>) =>
      claim(identity, { shape: THREE, ...details })
    queue.acquire(share('a', { ttlMs: 100, lockDelayMs: 30 }), at(0))
    queue.acquire(share('b', { ttlMs: 100, minHoldMs: 110 }), at(0))
    queue.acquire(share('c', { ttlMs: 500, minHoldMs: 200 }), at(0))
    const probe = (identity: string, permits: number) => {
      const status = queue.acquire(share(identity, { permits }), at(10))
      queue.release(share(identity, {}), at(10))
      return status
    }
    expect(probe('d', 1)).toMatchObject({ ahead: 0, lookMs: 100 })
    expect(probe('e', 2)).toMatchObject({ ahead: 0, lookMs: 120 })
    expect(probe('f', 3)).toMatchObject({ ahead: 0, lookMs: 490 })
    queue.release(share('c', { minHoldMs: 200 }), at(20))
    expect(probe('g', 3)).toMatchObject({ ahead: 0, lookMs: 190 })
    expect(probe('h', 4)).toMatchObject({ lookMs: Number.POSITIVE_INFINITY })
  })

  it("is the only one whose poll time follows the holder's expiry", () => {
    const queue = new LockQueue('mutex')
    for (const identity of ['a', 'b']) queue.acquire(claim(identity), at(0))
    expect(queue.acquire(claim('c'), at(0))).toMatchObject({ ahead: 1, lookMs: 1_000 })
  })
})

describe('tickets', () => {
  it('keep arrival order if waiters rejoin with equal tickets', () => {
    const queue = new LockQueue('mutex')
    queue.acquire(claim('a', { ttlMs: 10_000 }), at(0))
    const statuses = ['b', 'c', 'd'].map((identity) =>
      queue.acquire(claim(identity, { ticket: 5 }), at(0)),
    )
    expect(statuses).toMatchObject([{ ahead: 0 }, { ahead: 1 }, { ahead: 2 }])
    expect(queue.renew(claim('b'), at(1))).toMatchObject({ ahead: 0 })
    expect(queue.release(claim('c'), at(1))).toBe(true)
    expect(queue.renew(claim('d'), at(1))).toMatchObject({ ahead: 1 })
  })

  it('of new waiters are larger than any ticket that a waiter rejoined with', () => {
    const queue = new LockQueue('mutex')
    queue.acquire(claim('a', { ttlMs: 10_000 }), at(0))
    queue.acquire(claim('b', { ticket: 1e15 }), at(0))
    expect(queue.acquire(claim('c'), at(1))).toMatchObject({ ahead: 1, ticket: 1e15 + 1 })
  })
})

describe('the cooldown after a lease', () => {
  it('appears as a holder without an identity', () => {
    const queue = new LockQueue('mutex')
    queue.acquire(claim('a', { minHoldMs: 40 }), at(0))
    queue.release(claim('a', { minHoldMs: 40 }), at(10))
    expect(queue.inspect('lock', 10)).toMatchObject({
      holders: [{ identity: '', about: 'about a', ttlMs: 30, heldMs: 10, permits: 1 }],
      waiting: 0,
    })
    const occupant = { identity: '', ours: true, about: 'about a' }
    expect(queue.acquire(claim('b', { wait: false }), at(10))).toEqual({
      state: 'absent',
      occupant,
    })
    expect([queue.isEmpty, queue.isTaken]).toEqual([false, true])
    queue.advance(at(40))
    expect([queue.isEmpty, queue.isTaken]).toEqual([true, false])
    expect(queue.inspect('lock', 40)).toBeNull()
  })

  it('lasts until both the lock delay and the minimum hold have ended', () => {
    const freeAtMs = (details: Partial<Claim>) => {
      const queue = new LockQueue('mutex')
      queue.acquire(claim('a', details), at(0))
      for (let nowMs = 0; ; nowMs += 10) {
        if (queue.acquire(claim('b', { wait: false }), at(nowMs)).state === 'held') return nowMs
      }
    }
    expect(freeAtMs({ lockDelayMs: 70 })).toBe(170)
    expect(freeAtMs({ minHoldMs: 150 })).toBe(150)
    expect(freeAtMs({ minHoldMs: 150, lockDelayMs: 70 })).toBe(170)
  })

  it('uses the minHoldMs of the release, not of the acquire', () => {
    const queue = new LockQueue('mutex')
    queue.acquire(claim('a', { minHoldMs: 5_000 }), at(0))
    queue.release(claim('a', { minHoldMs: 0 }), at(1))
    expect(queue.isEmpty).toBe(true)
  })
})

describe('isExpired', () => {
  it('is true only once every holder, waiter and cooldown has expired', () => {
    const queue = new LockQueue('mutex')
    expect(queue.isExpired(0)).toBe(true)
    queue.acquire(claim('a', { lockDelayMs: 50 }), at(0))
    queue.acquire(claim('b', { waitTtlMs: 120 }), at(0))
    expect([99, 100, 130, 149, 150].map((nowMs) => queue.isExpired(nowMs))).toEqual([
      false,
      false,
      false,
      false,
      true,
    ])
    queue.advance(at(120))
    expect([149, 150].map((nowMs) => queue.isExpired(nowMs))).toEqual([false, true])
  })

  it('is false while one waiter outlives the holder and the other waiters', () => {
    const queue = new LockQueue('mutex')
    for (const each of [claim('a'), claim('b', { waitTtlMs: 120 }), claim('c')]) {
      queue.acquire(each, at(0))
    }
    expect([999, 1_000].map((nowMs) => queue.isExpired(nowMs))).toEqual([false, true])
  })

  it('is false while one holder outlives the others', () => {
    const queue = new LockQueue('semaphore')
    queue.acquire(claim('a', { shape: THREE }), at(0))
    queue.acquire(claim('b', { shape: THREE, ttlMs: 200 }), at(0))
    expect([199, 200].map((nowMs) => queue.isExpired(nowMs))).toEqual([false, true])
  })
})

it('reports how long each waiter has waited, and a capacity that differs', () => {
  const queue = new LockQueue('semaphore')
  queue.acquire(claim('a', { shape: THREE, permits: 3 }), at(0))
  queue.acquire(claim('b', { shape: THREE }), at(10))
  queue.acquire(claim('c', { shape: { kind: 'semaphore', capacity: 2 } }), at(20))
  const waiters = queue.inspect('lock', 50, { maxWaiters: 2 })?.waiters
  expect(waiters).toMatchObject([{ waitedMs: 40 }, { waitedMs: 30, capacity: 2 }])
  expect(waiters?.[0]).not.toHaveProperty('capacity')
})

it('counts holders, cooldowns and waiters in its size', () => {
  const queue = new LockQueue('semaphore')
  const share = (identity: string) => claim(identity, { shape: THREE, minHoldMs: 40 })
  for (const identity of ['a', 'b', 'c', 'd']) queue.acquire(share(identity), at(0))
  queue.release(share('a'), at(1))
  expect(queue.size).toBe(4)
})

it('ignores renewals and releases for a different lock kind', () => {
  const queue = new LockQueue('mutex')
  queue.acquire(claim('a'), at(0))
  queue.acquire(claim('b'), at(0))
  const stranger = claim('c', { shape: THREE })
  expect(queue.renew(stranger, at(100))).toEqual({ state: 'absent' })
  expect(queue.release(stranger, at(100), true)).toBe(false)
  expect(notifications(queue)).toEqual([])
  expect(queue.renew(claim('b'), at(100)).state).toBe('held')
})

it('grants readers together and a writer alone', () => {
  const shape: Shape = { kind: 'read-write', capacity: ALL }
  const queue = new LockQueue(shape.kind)
  const acquire = (identity: string, permits: number) =>
    queue.acquire(claim(identity, { shape, permits, ttlMs: 10_000 }), at(0))
  const release = (identity: string) => queue.release(claim(identity, { shape }), at(1))
  const first = [acquire('r1', 1), acquire('r2', 1), acquire('w', ALL), acquire('r3', 1)]
  expect(states(...first)).toBe('held held waiting waiting')
  release('r1')
  expect(notifications(queue)).toEqual([])
  release('r2')
  expect(notifications(queue)).toEqual(['w granted', 'r3 due'])
  release('w')
  expect(notifications(queue)).toEqual(['r3 granted'])
})

it('stays fast with 10,000 waiters', () => {
  const queue = new LockQueue('mutex')
  const all = Array.from({ length: 10_000 }, (_, index) =>
    claim(String(index), { ttlMs: 1e6, grantTtlMs: 1e6, waitTtlMs: 1e6 }),
  )
  const before = process.cpuUsage()
  for (const each of all) queue.acquire(each, at(0))
  for (const each of all) queue.renew(each, at(1))
  const released = all.filter((each) => queue.release(each, at(2)))
  const tookMs = process.cpuUsage(before).user / 1_000
  expect([released.length, queue.isEmpty]).toEqual([10_000, true])
  // This takes about 250 ms of CPU time. A linear search of the queue in each call would take many
  // seconds.
  expect(tookMs).toBeLessThan(3_000)
})

it.each([
  [50, ['b granted', 'c due']],
  [500, ['b granted']],
])('wakes the next waiter only if a grant of %i ms can end before its poll', (grantTtlMs, sent) => {
  const queue = new LockQueue('mutex')
  const now = at(1_000_000)
  for (const identity of ['a', 'b', 'c']) queue.acquire(claim(identity, { grantTtlMs }), now)
  queue.drainNotifications()
  queue.release(claim('a'), now)
  expect(notifications(queue)).toEqual(sent)
})
