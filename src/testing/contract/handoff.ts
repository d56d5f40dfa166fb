import { strict as assert } from 'node:assert'
import { getEventListeners } from 'node:events'
import {
  acquire,
  asAbsent,
  asHeld,
  asWaiting,
  type ExclusiveLock,
  enqueue,
  entryFactory,
  LONG_MS,
  listen,
  listenAndPoll,
  openEngines,
  outcome,
  pollUntil,
  renew,
  request,
  SHORT_MS,
  tryAcquire,
  untilHeld,
  waitLikeCaller,
} from './steps.ts'
import type { Suite } from './suite.ts'

/** Freed permits go to the first waiter at once, and that waiter is notified. */
export function handoff(suite: Suite, lock: ExclusiveLock): void {
  pushes(suite, lock)
  polls(suite, lock)
  waits(suite, lock)
}

function pushes({ describe, property }: Suite, lock: ExclusiveLock): void {
  const needs = { kinds: [lock.shape.kind], push: true } as const
  describe(`handoff: ${lock.title}`, () => {
    property('notifies the next waiter of its grant', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, waiter] = [make(), make()]
      const before = await acquire(a!, holder)
      await enqueue(b!, waiter)
      const notification = listen(b!, waiter)
      const releasedAt = env.clock.now()
      await a!.release(holder)
      const held = asHeld(await outcome(env, notification))
      assert.ok(held.fence > before.fence)
      assert.ok(held.deadline <= env.clock.now() + waiter.grantTtlMs)
      assert.ok(held.deadline > releasedAt)
      assert.equal(asHeld(await renew(b!, waiter)).fence, held.fence)
      asAbsent(await tryAcquire(a!, make()))
    })

    property('notifies a waiter in the same process', needs, async (env) => {
      const [a] = await openEngines(env, 1)
      const make = entryFactory(lock)
      const [holder, waiter] = [make(), make()]
      await acquire(a!, holder)
      await enqueue(a!, waiter)
      const notification = listen(a!, waiter)
      await a!.release(holder)
      asHeld(await outcome(env, notification))
    })

    property('buffers a notification until wait is called', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, waiter] = [make(), make()]
      await acquire(a!, holder)
      await enqueue(b!, waiter)
      await a!.release(holder)
      asHeld(await outcome(env, listen(b!, waiter)))
    })

    property('grants the second waiter if the first has left', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, front, next] = [make(), make(), make()]
      await acquire(a!, holder)
      await enqueue(a!, front)
      await enqueue(b!, next)
      const notification = listen(b!, next)
      assert.equal(await a!.release(front), true)
      assert.equal(asWaiting(await renew(b!, next)).ahead, 0)
      await a!.release(holder)
      asHeld(await outcome(env, notification))
    })
  })
}

function polls({ describe, property }: Suite, lock: ExclusiveLock): void {
  const needs = { kinds: [lock.shape.kind], push: true } as const
  describe(`handoff: ${lock.title}: polling`, () => {
    property(
      'grants when a poll finds the holder expired',
      needs,
      async (env, { shortMs, openWindow }) => {
        const [a, b] = await openEngines(env, 2)
        const make = entryFactory(lock)
        const waiter = make()
        const inTime = openWindow(shortMs)
        await inTime(async () => {
          await acquire(a!, make({ ttlMs: shortMs }))
          await enqueue(b!, waiter)
        })
        // An engine that notices the expiry first sends a hint, and may then wait for the poll.
        const notification = listenAndPoll(b!, waiter)
        let granted = false
        notification.then(() => {
          granted = true
        }, assert.fail)
        await env.settle(async () => {
          await tryAcquire(a!, make())
          return granted
        })
        asHeld(await notification)
      },
    )
  })
}

function waits({ describe, property }: Suite, lock: ExclusiveLock): void {
  const needs = { kinds: [lock.shape.kind] } as const
  describe(`handoff: ${lock.title}: waiting`, () => {
    property('rejects with the reason of its signal', needs, async (env) => {
      const [a] = await openEngines(env, 1)
      const make = entryFactory(lock)
      const waiter = make()
      await acquire(a!, make())
      await enqueue(a!, waiter)
      const reason = new Error('enough')
      await assert.rejects(a!.wait(waiter, AbortSignal.abort(reason)), reason)
      const controller = new AbortController()
      const notification = listen(a!, waiter, controller.signal)
      controller.abort(reason)
      await assert.rejects(outcome(env, notification), reason)
      assert.equal(asWaiting(await renew(a!, waiter)).ahead, 0)
    })

    property('leaves no listener on its signal', { ...needs, push: true }, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, waiter] = [make(), make()]
      await acquire(a!, holder)
      await enqueue(b!, waiter)
      const { signal } = new AbortController()
      const notification = b!.wait(waiter, signal)
      await a!.release(holder)
      await outcome(env, notification)
      assert.equal(getEventListeners(signal, 'abort').length, 0)
    })

    property('delivers a grant once', { ...needs, push: true }, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, waiter] = [make(), make()]
      await acquire(a!, holder)
      await enqueue(b!, waiter)
      await a!.release(holder)
      await outcome(env, listen(b!, waiter))
      const controller = new AbortController()
      let notified = false
      const again = listen(b!, waiter, controller.signal).then(
        () => {
          notified = true
        },
        () => undefined,
      )
      await env.advance(SHORT_MS / 3)
      assert.equal(notified, false)
      controller.abort()
      await outcome(env, again)
    })

    property('rejects when the engine is closed', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const waiter = make()
      await acquire(a!, make())
      await enqueue(b!, waiter)
      const notification = listen(b!, waiter)
      await b!.close()
      await assert.rejects(outcome(env, notification), { code: 'HOLDFAST_CLOSED' })
      await assert.rejects(request(b!, waiter), { code: 'HOLDFAST_CLOSED' })
      await assert.rejects(renew(b!, waiter), { code: 'HOLDFAST_CLOSED' })
      await assert.rejects(b!.release(waiter), { code: 'HOLDFAST_CLOSED' })
      await assert.rejects(b!.wait(waiter, new AbortController().signal), {
        code: 'HOLDFAST_CLOSED',
      })
      await assert.rejects(b!.inspect(waiter.name), { code: 'HOLDFAST_CLOSED' })
      await assert.rejects(b!.list({ prefix: '', limit: 1 }), { code: 'HOLDFAST_CLOSED' })
    })
  })
}

/** A dead waiter delays the queue only until its entry expires. */
export function deadWaiters(suite: Suite, lock: ExclusiveLock): void {
  unresponsive(suite, lock)
  pushedLeases(suite, lock)
  deathOnGrant(suite, lock)
}

/** The second waiter scheduled its poll by the first holder's longer lease. */
function deathOnGrant({ describe, property }: Suite, lock: ExclusiveLock): void {
  const needs = { kinds: [lock.shape.kind] } as const
  describe(`handoff: ${lock.title}: a waiter that dies as it is granted`, () => {
    property('delays the next waiter only by its TTL, after a release', needs, async (env) => {
      const [a, b, c] = await openEngines(env, 3)
      const make = entryFactory(lock)
      const [holder, next] = [make(), make({ waitTtlMs: 2 * LONG_MS })]
      await acquire(a!, holder)
      await enqueue(b!, make({ ttlMs: SHORT_MS, grantTtlMs: SHORT_MS }))
      const served = waitLikeCaller(env, c!, next, await enqueue(c!, next))
      await a!.release(holder)
      await served
    })

    property(
      'delays the next waiter only by its TTL, after an expiry',
      needs,
      async (env, { shortMs, openWindow }) => {
        const [a, b, c] = await openEngines(env, 3)
        const make = entryFactory(lock)
        // On a slow machine, it may be granted the lock before it polls.
        const dead = make({ ttlMs: shortMs, grantTtlMs: shortMs })
        const next = make({ waitTtlMs: 2 * LONG_MS })
        const inTime = openWindow(4 * shortMs)
        const queued = await inTime(async () => {
          await acquire(a!, make({ ttlMs: 4 * shortMs }))
          await enqueue(b!, dead)
          return await enqueue(c!, next)
        })
        let isServed = false
        const served = waitLikeCaller(env, c!, next, queued).then(() => {
          isServed = true
        })
        // On a quorum, the next waiter may overtake it.
        await env.settle(async () => isServed || (await request(b!, dead)).state === 'held')
        await served
      },
    )
  })
}

function unresponsive({ describe, property }: Suite, lock: ExclusiveLock): void {
  const needs = { kinds: [lock.shape.kind] } as const
  const ordered = { ...needs, fifo: true } as const
  describe(`handoff: ${lock.title}: a dead waiter`, () => {
    property(
      'grants a waiter that polls after lookMs',
      needs,
      async (env, { shortMs, openWindow }) => {
        const [a, b] = await openEngines(env, 2)
        const make = entryFactory(lock)
        const waiter = make()
        const inTime = openWindow(shortMs)
        await inTime(() => acquire(a!, make({ ttlMs: shortMs })))
        let status = await request(b!, waiter)
        for (let polls = 0; status.state === 'waiting' && polls < 20; polls++) {
          assert.ok(status.lookMs >= 0 && status.lookMs <= waiter.waitTtlMs)
          await env.advance(Math.max(1, status.lookMs))
          status = await renew(b!, waiter)
        }
        asHeld(status)
      },
    )

    property('skips a waiter whose process is gone', ordered, async (env) => {
      const [a, b, c] = await openEngines(env, 3)
      const make = entryFactory(lock)
      const [holder, dead, next] = [make(), make({ grantTtlMs: SHORT_MS }), make()]
      await acquire(a!, holder)
      await enqueue(b!, dead)
      await enqueue(c!, next)
      await b!.close()
      await a!.release(holder)
      await untilHeld(env, c!, next)
    })

    property('skips a waiter whose entry has expired', ordered, async (env) => {
      const [a, b, c] = await openEngines(env, 3)
      const make = entryFactory(lock)
      const [holder, unresponsive, next] = [make(), make({ waitTtlMs: SHORT_MS }), make()]
      await acquire(a!, holder)
      await enqueue(b!, unresponsive)
      await enqueue(c!, next)
      await pollUntil(env, async () => asWaiting(await renew(c!, next)).ahead === 0)
      asAbsent(await renew(b!, unresponsive))
      await a!.release(holder)
      await untilHeld(env, c!, next)
    })

    property(
      'keeps a waiter that renews its entry',
      ordered,
      async (env, { shortMs, openWindow }) => {
        const [a, b] = await openEngines(env, 2)
        const make = entryFactory(lock)
        const waiter = make({ waitTtlMs: shortMs })
        await acquire(a!, make())
        let inTime = openWindow(shortMs)
        await enqueue(b!, waiter)
        const endMs = env.clock.now() + 2 * shortMs
        await pollUntil(env, async () => {
          const next = openWindow(shortMs)
          const status = await renew(b!, waiter)
          assert.notEqual(status.state, 'held')
          await inTime(() => asWaiting(status))
          inTime = next
          return env.clock.now() >= endMs
        })
      },
    )
  })
}

function pushedLeases({ describe, property }: Suite, lock: ExclusiveLock): void {
  const needs = { kinds: [lock.shape.kind], fifo: true } as const
  describe(`handoff: ${lock.title}: grantTtlMs`, () => {
    property('expires the lease if it is not renewed', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, dead, next] = [make(), make({ grantTtlMs: SHORT_MS }), make()]
      await acquire(a!, holder)
      await enqueue(b!, dead)
      await enqueue(b!, next)
      await a!.release(holder)
      await untilHeld(env, b!, next)
      asAbsent(await renew(b!, dead))
    })

    property(
      'extends the lease to its full TTL on renewal',
      needs,
      async (env, { shortMs, openWindow }) => {
        const [a, b] = await openEngines(env, 2)
        const make = entryFactory(lock)
        const [holder, waiter] = [make(), make({ grantTtlMs: shortMs })]
        await acquire(a!, holder)
        await enqueue(b!, waiter)
        const inTime = openWindow(shortMs)
        await a!.release(holder)
        const sentAt = env.clock.now()
        const renewed = await inTime(async () => asHeld(await renew(b!, waiter)))
        assert.ok(renewed.deadline > sentAt + LONG_MS / 2)
        await env.advance(shortMs * 1.2)
        asHeld(await renew(b!, waiter))
      },
    )
  })
}
