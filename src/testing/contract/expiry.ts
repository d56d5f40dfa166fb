import { strict as assert } from 'node:assert'
import {
  acquire,
  asAbsent,
  asHeld,
  asWaiting,
  type ExclusiveLock,
  enqueue,
  entryFactory,
  holders,
  LONG_MS,
  openEngines,
  permitFactory,
  pollUntil,
  renew,
  SHORT_MS,
  tryAcquire,
  untilAcquired,
  untilHeld,
} from './steps.ts'
import type { Suite } from './suite.ts'

/** Tolerance for servers that round to whole milliseconds. */
const ROUNDING_MS = 2

/** A lease expires after its TTL, and never before. */
export function expiry(suite: Suite, lock: ExclusiveLock): void {
  leases(suite, lock)
  minimumHolds(suite, lock)
  lockDelays(suite, lock)
}

function leases({ describe, property }: Suite, lock: ExclusiveLock): void {
  const needs = { kinds: [lock.shape.kind] } as const
  describe(`expiry: ${lock.title}`, () => {
    property(
      'expires an unrenewed lease, no earlier than its deadline',
      needs,
      async (env, { shortMs, openWindow }) => {
        const [a, b] = await openEngines(env, 2)
        const make = entryFactory(lock)
        const holder = make({ ttlMs: shortMs })
        const inTime = openWindow(shortMs)
        const { deadline } = await inTime(() => acquire(a!, holder))
        await untilAcquired(env, b!, make())
        assert.ok(env.clock.now() >= deadline - ROUNDING_MS)
        asAbsent(await renew(a!, holder))
        assert.equal(await a!.release(holder), false)
        asAbsent(await tryAcquire(a!, make()))
      },
    )

    property('keeps a lease that is renewed', needs, async (env, { shortMs, openWindow }) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const holder = make({ ttlMs: shortMs })
      let inTime = openWindow(shortMs)
      const first = await inTime(() => acquire(a!, holder))
      const endMs = env.clock.now() + 2 * shortMs
      let last = first.deadline
      await pollUntil(env, async () => {
        const [sentAt, next] = [env.clock.now(), openWindow(shortMs)]
        const renewed = await inTime(async () => asHeld(await renew(a!, holder)))
        inTime = next
        assert.ok(renewed.deadline >= last - ROUNDING_MS)
        last = renewed.deadline
        return sentAt >= endMs
      })
      assert.ok(last > first.deadline + shortMs)
      await inTime(async () => asAbsent(await tryAcquire(b!, make())))
    })

    property(
      'is not shortened by a renewal with a smaller TTL',
      needs,
      async (env, { shortMs, openWindow }) => {
        const [a, b] = await openEngines(env, 2)
        const make = entryFactory(lock)
        const holder = make()
        await acquire(a!, holder)
        const inTime = openWindow(shortMs / 3)
        await inTime(async () => {
          asHeld(await renew(a!, { ...holder, ttlMs: shortMs / 3 }))
        })
        await env.advance(shortMs)
        asHeld(await renew(a!, holder))
        asAbsent(await tryAcquire(b!, make()))
      },
    )

    property('does not renew an expired lease', needs, async (env, { shortMs, openWindow }) => {
      const [a] = await openEngines(env, 1)
      const holder = entryFactory(lock)({ ttlMs: shortMs })
      const inTime = openWindow(shortMs)
      await inTime(() => acquire(a!, holder))
      // Counted from the reply: on a busy machine, the lease may start long after the request.
      await env.advance(shortMs * 1.2)
      asAbsent(await renew(a!, holder))
      assert.equal(await a!.inspect(holder.name), null)
    })
  })
}

function minimumHolds({ describe, property }: Suite, lock: ExclusiveLock): void {
  const needs = { kinds: [lock.shape.kind] } as const
  describe(`expiry: ${lock.title}: minHoldMs`, () => {
    property('keeps a released lock unavailable', needs, async (env, { shortMs, openWindow }) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const minHoldMs = 2 * shortMs
      const [holder, waiter] = [make({ minHoldMs }), make()]
      const sentAt = env.clock.now()
      const inTime = openWindow(minHoldMs)
      const { fence } = await acquire(a!, holder)
      assert.equal(await a!.release(holder), true)
      await inTime(async () => {
        asAbsent(await tryAcquire(b!, make()))
      })
      asAbsent(await renew(a!, holder))
      assert.equal(await a!.release(holder), false)
      assert.deepEqual(await holders(a!, holder.name), [])
      await inTime(() => enqueue(b!, waiter))
      const next = await untilHeld(env, b!, waiter)
      assert.ok(env.clock.now() >= sentAt + minHoldMs - ROUNDING_MS)
      assert.ok(next.fence > fence)
    })

    const needsPush = { ...needs, push: true } as const
    property(
      'makes the first waiter poll when it ends',
      needsPush,
      async (env, { shortMs, openWindow }) => {
        const [a, b] = await openEngines(env, 2)
        const make = entryFactory(lock)
        const [holder, waiter] = [make({ minHoldMs: 3 * shortMs }), make()]
        const inTime = openWindow(holder.minHoldMs)
        await acquire(a!, holder)
        const { lookMs } = await enqueue(b!, waiter)
        // A waiter that polls this soon needs no notification.
        if (lookMs <= 3 * shortMs) return
        const notification = b!.wait(waiter, new AbortController().signal)
        await a!.release(holder)
        await inTime(async () => {
          assert.equal(asWaiting(await notification).lookMs, 0)
          const again = asWaiting(await renew(b!, waiter))
          assert.ok(again.lookMs <= 3 * shortMs + ROUNDING_MS)
        })
      },
    )

    property(
      'keeps the lock unavailable after the lease expires',
      needs,
      async (env, { shortMs, openWindow }) => {
        const [a, b] = await openEngines(env, 2)
        const make = entryFactory(lock)
        const sentAt = env.clock.now()
        const inTime = openWindow(shortMs / 3)
        await inTime(() => acquire(a!, make({ ttlMs: shortMs / 3, minHoldMs: shortMs })))
        await untilAcquired(env, b!, make())
        assert.ok(env.clock.now() >= sentAt + shortMs - ROUNDING_MS)
      },
    )

    property('has no effect after it has passed', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const holder = make({ minHoldMs: SHORT_MS / 3 })
      await acquire(a!, holder)
      await env.advance(SHORT_MS / 2)
      assert.equal(await a!.release(holder), true)
      asHeld(await tryAcquire(b!, make()))
    })

    property('does not apply to a waiter that leaves', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, waiter] = [make(), make({ minHoldMs: LONG_MS })]
      await acquire(a!, holder)
      await enqueue(b!, waiter)
      assert.equal(await b!.release(waiter), true)
      await a!.release(holder)
      asHeld(await tryAcquire(b!, make()))
    })
  })
}

function lockDelays({ describe, property }: Suite, lock: ExclusiveLock): void {
  const needs = { kinds: [lock.shape.kind] } as const
  describe(`expiry: ${lock.title}: lockDelayMs`, () => {
    property(
      'delays the next grant after a lease expired',
      needs,
      async (env, { shortMs, openWindow }) => {
        const [a, b] = await openEngines(env, 2)
        const make = entryFactory(lock)
        const [ttlMs, lockDelayMs] = [shortMs, 2 * shortMs]
        const [holder, waiter] = [make({ ttlMs, lockDelayMs }), make()]
        const sentAt = env.clock.now()
        const beforeDelayEnds = openWindow(ttlMs + lockDelayMs)
        const inTime = openWindow(ttlMs)
        const { deadline } = await inTime(() => acquire(a!, holder))
        assert.ok(deadline <= env.clock.now() + ttlMs)
        await beforeDelayEnds(() => enqueue(b!, waiter))
        await untilHeld(env, b!, waiter)
        assert.ok(env.clock.now() >= sentAt + ttlMs + lockDelayMs - ROUNDING_MS)
      },
    )

    property('does not revive the lease', needs, async (env, { shortMs, openWindow }) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const holder = make({ ttlMs: shortMs / 2, lockDelayMs: LONG_MS })
      const inTime = openWindow(holder.ttlMs)
      await inTime(() => acquire(a!, holder))
      await env.advance(shortMs)
      asAbsent(await renew(a!, holder))
      assert.equal(await a!.release(holder), false)
      asAbsent(await tryAcquire(a!, holder))
      asAbsent(await tryAcquire(b!, make()))
    })

    property('does not delay after a release', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const holder = make({ lockDelayMs: LONG_MS })
      await acquire(a!, holder)
      assert.equal(await a!.release(holder), true)
      asHeld(await tryAcquire(b!, make()))
    })
  })
}

/** Each entry expires independently. */
export function independentExpiry({ describe, property }: Suite): void {
  const needs = { kinds: ['semaphore'] } as const
  describe('expiry: semaphore', () => {
    property('expires one lease and keeps the others', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = permitFactory()
      const long = make(1)
      const short = make(2, { ttlMs: SHORT_MS })
      await acquire(a!, long)
      await acquire(b!, short)
      const next = make(2)
      await untilAcquired(env, b!, next)
      asHeld(await renew(a!, long))
      asAbsent(await renew(b!, short))
      asHeld(await renew(b!, next))
    })

    property(
      'does not extend one lease by renewing another',
      needs,
      async (env, { shortMs, openWindow }) => {
        const [a, b] = await openEngines(env, 2)
        const make = permitFactory()
        const [unresponsive, renewed] = [1, 1].map(() => make(1, { ttlMs: shortMs }))
        let inTime = openWindow(shortMs)
        await acquire(a!, unresponsive!)
        await acquire(b!, renewed!)
        const next = make(2)
        await inTime(() => enqueue(b!, next))
        await pollUntil(env, async () => {
          const afterRenewal = openWindow(shortMs)
          await inTime(async () => asHeld(await renew(b!, renewed!)))
          inTime = afterRenewal
          return (await renew(b!, next)).state === 'held'
        })
        asAbsent(await renew(a!, unresponsive!))
      },
    )

    property(
      'grants waiters and a non-waiting caller together after an expiry',
      needs,
      async (env, { shortMs, openWindow }) => {
        const [a, b] = await openEngines(env, 2)
        const make = permitFactory()
        const inTime = openWindow(4 * shortMs)
        await acquire(a!, make(3, { ttlMs: 4 * shortMs }))
        const waiter = make(1)
        await inTime(() => enqueue(b!, waiter))
        // Do not poll first: a poll would grant the waiter.
        await env.advance(5 * shortMs)
        asHeld(await tryAcquire(a!, make(1)))
        asHeld(await renew(b!, waiter))
      },
    )

    property('counts permits in a minimum hold or lock delay', needs, async (env) => {
      const [a] = await openEngines(env, 1)
      const make = permitFactory()
      const left = make(1, { minHoldMs: LONG_MS })
      await acquire(a!, left)
      await acquire(a!, make(1, { ttlMs: SHORT_MS / 3, lockDelayMs: LONG_MS }))
      await a!.release(left)
      await env.advance(SHORT_MS / 2)
      asAbsent(await tryAcquire(a!, make(2)))
      asHeld(await tryAcquire(a!, make(1)))
      asWaiting(await enqueue(a!, make(1)))
    })
  })
}
