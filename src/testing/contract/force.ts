import { strict as assert } from 'node:assert'
import {
  acquire,
  asAbsent,
  asHeld,
  asWaiting,
  type ExclusiveLock,
  enqueue,
  entryFactory,
  freshName,
  holders,
  LONG_MS,
  listen,
  openEngines,
  outcome,
  queueEntry,
  renew,
  SEMAPHORE_3,
  tryAcquire,
} from './steps.ts'
import type { Suite } from './suite.ts'

const FORCE = { force: true } as const

/** A forced release ends the lease and any cooldown (minimum hold or lock delay). */
export function force(suite: Suite, lock: ExclusiveLock): void {
  forcedRelease(suite, lock)
  cooldowns(suite, lock)
}

function forcedRelease({ describe, property }: Suite, lock: ExclusiveLock): void {
  const needs = { kinds: [lock.shape.kind] } as const
  describe(`force: ${lock.title}`, () => {
    property('ends the lease of another process, with no cooldown', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const holder = make({ minHoldMs: LONG_MS, lockDelayMs: LONG_MS })
      const { fence } = await acquire(a!, holder)
      const { identity, permits } = holder
      assert.equal(await b!.release(make({ identity, permits }), FORCE), true)
      asAbsent(await renew(a!, holder))
      assert.equal(await a!.release(holder), false)
      const next = asHeld(await tryAcquire(b!, make()))
      assert.ok(next.fence > fence || !b!.guarantees.fence)
    })

    property('grants the next waiter in the same step', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, waiter] = [make({ minHoldMs: LONG_MS }), make()]
      const before = await acquire(a!, holder)
      await enqueue(b!, waiter)
      assert.equal(await a!.release(holder, FORCE), true)
      const { fence } = asHeld(await renew(b!, waiter))
      assert.ok(fence > before.fence || !a!.guarantees.fence)
    })

    property('notifies the next waiter', { ...needs, push: true }, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, waiter] = [make({ minHoldMs: LONG_MS }), make()]
      await acquire(a!, holder)
      await enqueue(b!, waiter)
      const notification = listen(b!, waiter)
      await a!.release(holder, FORCE)
      asHeld(await outcome(env, notification))
    })

    property('is idempotent and does not affect the next holder', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, next] = [make({ minHoldMs: LONG_MS }), make()]
      await acquire(a!, holder)
      assert.equal(await a!.release(holder, FORCE), true)
      await acquire(b!, next)
      assert.equal(await a!.release(holder, FORCE), false)
      assert.equal(await a!.release(make({ identity: '' }), FORCE), false)
      asHeld(await renew(b!, next))
    })

    property('removes a waiter from the queue', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, waiter] = [make(), make()]
      await acquire(a!, holder)
      await enqueue(b!, waiter)
      assert.equal(await a!.release(waiter, FORCE), true)
      asAbsent(await renew(b!, waiter))
      asHeld(await renew(a!, holder))
    })
  })
}

function cooldowns({ describe, property }: Suite, lock: ExclusiveLock): void {
  const needs = { kinds: [lock.shape.kind] } as const
  describe(`force: ${lock.title}: cooldowns`, () => {
    property('ends a minimum hold after the release', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, waiter] = [make({ minHoldMs: LONG_MS }), make()]
      await acquire(a!, holder)
      await a!.release(holder)
      await enqueue(b!, waiter)
      assert.equal(await b!.release(holder), false)
      asWaiting(await renew(b!, waiter))
      assert.equal(await b!.release(holder, FORCE), true)
      asHeld(await renew(b!, waiter))
      assert.equal(await b!.release(holder, FORCE), false)
    })

    property(
      'ends a lock delay after the lease expired',
      needs,
      async (env, { shortMs, openWindow }) => {
        const [a, b] = await openEngines(env, 2)
        const make = entryFactory(lock)
        const holder = make({ ttlMs: shortMs / 3, lockDelayMs: LONG_MS })
        const inTime = openWindow(shortMs / 3)
        await inTime(() => acquire(a!, holder))
        await env.advance(shortMs)
        asAbsent(await tryAcquire(b!, make()))
        assert.equal(await b!.release(holder, FORCE), true)
        asHeld(await tryAcquire(b!, make()))
      },
    )

    property(
      'ends a cooldown if the identity is empty',
      needs,
      async (env, { shortMs, openWindow }) => {
        const [a, b] = await openEngines(env, 2)
        const make = entryFactory(lock)
        for (const overrides of [
          { minHoldMs: LONG_MS },
          { ttlMs: shortMs / 3, lockDelayMs: LONG_MS },
        ]) {
          const [holder, waiter] = [make(overrides), make()]
          const inTime = openWindow(holder.ttlMs)
          await inTime(() => acquire(a!, holder))
          if ('minHoldMs' in overrides) await a!.release(holder)
          else await env.advance(shortMs)
          await enqueue(b!, waiter)
          assert.equal(await b!.release(make({ identity: '' })), false)
          assert.equal(await b!.release(make({ identity: '' }), FORCE), true)
          asHeld(await renew(b!, waiter))
          await b!.release(waiter)
        }
      },
    )

    property('ends only the cooldown with the given token', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      if (!a!.guarantees.fence) return
      const make = entryFactory(lock)
      const holder = make({ minHoldMs: LONG_MS })
      const { fence } = await acquire(a!, holder)
      await a!.release(holder)
      const cooldown = make({ identity: '' })
      assert.equal(await b!.release({ ...cooldown, fence: fence - 1 }, FORCE), false)
      asAbsent(await tryAcquire(b!, make()))
      assert.equal(await b!.release({ ...cooldown, fence }, FORCE), true)
      asHeld(await tryAcquire(b!, make()))
    })

    property('keeps the cooldown of another identity', needs, async (env) => {
      const [a] = await openEngines(env, 1)
      const make = entryFactory(lock)
      const holder = make({ minHoldMs: LONG_MS })
      await acquire(a!, holder)
      await a!.release(holder)
      assert.equal(await a!.release(make(), FORCE), false)
      asAbsent(await tryAcquire(a!, make()))
    })
  })
}

/** A forced release of one holder does not affect the others. */
export function forcedPermits({ describe, property }: Suite): void {
  const needs = { kinds: ['semaphore'] } as const
  describe('force: semaphore', () => {
    property('releases one holder and keeps the others', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const name = freshName()
      const permitEntry = (permits: number) =>
        queueEntry(name, { shape: SEMAPHORE_3, permits, minHoldMs: LONG_MS })
      const [one, two] = [permitEntry(1), permitEntry(2)]
      await acquire(a!, one)
      await acquire(a!, two)
      assert.equal(await b!.release(two, FORCE), true)
      asHeld(await renew(a!, one))
      assert.deepEqual(
        (await holders(b!, name)).map(({ identity }) => identity),
        [one.identity],
      )
      asAbsent(await tryAcquire(b!, permitEntry(3)))
      asHeld(await tryAcquire(b!, permitEntry(2)))
    })

    property('ends every cooldown and no lease', needs, async (env) => {
      const [a] = await openEngines(env, 1)
      const name = freshName()
      const permitEntry = () => queueEntry(name, { shape: SEMAPHORE_3, minHoldMs: LONG_MS })
      const [one, two, three] = [permitEntry(), permitEntry(), permitEntry()]
      for (const item of [one, two, three]) await acquire(a!, item)
      await a!.release(one)
      await a!.release(two)
      asAbsent(await tryAcquire(a!, permitEntry()))
      assert.equal(await a!.release({ ...three, identity: '' }, FORCE), true)
      asHeld(await renew(a!, three))
      asHeld(await tryAcquire(a!, queueEntry(name, { shape: SEMAPHORE_3, permits: 2 })))
    })
  })
}
