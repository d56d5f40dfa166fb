import { strict as assert } from 'node:assert'
import type { Engine } from '../../core/contract/engine.ts'
import { EngineError } from '../../core/contract/errors.ts'
import {
  acquire,
  asAbsent,
  asHeld,
  asWaiting,
  type ExclusiveLock,
  enqueue,
  entryFactory,
  holders,
  openEngines,
  outcome,
  permitFactory,
  renew,
  request,
  tryAcquire,
} from './steps.ts'
import type { ContractEnvironment, Suite } from './suite.ts'

/** Every call is idempotent, because it is retried if its reply is lost. */
export function idempotency(suite: Suite, lock: ExclusiveLock): void {
  retriedAcquires(suite, lock)
  retriedReleases(suite, lock)
  lostReplies(suite, lock)
}

function retriedAcquires({ describe, property }: Suite, lock: ExclusiveLock): void {
  const needs = { kinds: [lock.shape.kind] } as const
  describe(`idempotency: ${lock.title}`, () => {
    property('returns the same lease to a retried acquire', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const holder = make()
      const { fence } = await acquire(a!, holder)
      assert.equal((await acquire(a!, holder)).fence, fence)
      assert.equal(asHeld(await tryAcquire(a!, holder)).fence, fence)
      assert.equal((await holders(b!, holder.name)).length, 1)
      assert.equal(await a!.release(holder), true)
      asHeld(await tryAcquire(b!, make()))
    })

    property('returns the same position to a retried acquire', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      await acquire(a!, make())
      const waiter = make()
      const { ticket } = await enqueue(b!, waiter)
      await enqueue(b!, make())
      const again = await enqueue(b!, waiter)
      assert.deepEqual([again.ahead, again.ticket], [0, ticket])
      assert.equal((await a!.inspect(waiter.name))?.waiting, 2)
    })

    property('returns a grant that was made between retries', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, waiter] = [make(), make()]
      await acquire(a!, holder)
      await enqueue(b!, waiter)
      await a!.release(holder)
      const { fence } = asHeld(await renew(b!, waiter))
      assert.equal((await acquire(b!, waiter)).fence, fence)
      assert.equal(asHeld(await renew(b!, waiter)).fence, fence)
    })
  })
}

function retriedReleases({ describe, property }: Suite, lock: ExclusiveLock): void {
  const needs = { kinds: [lock.shape.kind] } as const
  describe(`idempotency: ${lock.title}: release`, () => {
    property('releases once, and never releases the next holder', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, waiter] = [make(), make()]
      await acquire(a!, holder)
      await enqueue(b!, waiter)
      assert.equal(await a!.release(holder), true)
      assert.equal(await a!.release(holder), false)
      asHeld(await renew(b!, waiter))
      assert.equal(await b!.release(waiter), true)
      assert.equal(await b!.release(waiter), false)
      asHeld(await tryAcquire(a!, make()))
    })

    property('leaves the queue once', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, waiter] = [make(), make()]
      await acquire(a!, holder)
      await enqueue(b!, waiter)
      assert.equal(await b!.release(waiter), true)
      assert.equal(await b!.release(waiter), false)
      asAbsent(await renew(b!, waiter))
      await a!.release(holder)
      assert.equal(await a!.inspect(holder.name), null)
    })

    property('leaves the queue on a retry with wait: false', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const waiter = make()
      await acquire(a!, make())
      await enqueue(b!, waiter)
      asAbsent(await tryAcquire(b!, waiter))
      assert.equal((await a!.inspect(waiter.name))?.waiting, 0)
    })
  })
}

function lostReplies({ describe, property }: Suite, lock: ExclusiveLock): void {
  const needs = { kinds: [lock.shape.kind], loseReply: true } as const
  describe(`idempotency: ${lock.title}: lost replies`, () => {
    property(
      'notifies a waiter in the releasing process',
      { ...needs, push: true },
      async (env) => {
        const [a] = await openEngines(env, 1)
        const make = entryFactory(lock)
        const [holder, waiter] = [make(), make()]
        await acquire(a!, holder)
        await enqueue(a!, waiter)
        const notification = a!.wait(waiter, new AbortController().signal)
        await loseOnce(env, a!, () => a!.release(holder))
        // Either the grant itself or a hint to poll for it.
        const notified = await outcome(env, notification)
        assert.ok(
          notified.state === 'held' || (notified.state === 'waiting' && notified.lookMs === 0),
        )
        asHeld(await renew(a!, waiter))
      },
    )

    property('grants and releases once', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const holder = make()
      await loseOnce(env, a!, () => tryAcquire(a!, holder))
      const { fence } = asHeld(await tryAcquire(a!, holder))
      const seen = await holders(b!, holder.name)
      assert.deepEqual(
        seen.map((item) => [item.identity, item.fence]),
        [[holder.identity, fence]],
      )
      await loseOnce(env, a!, () => a!.release(holder))
      await a!.release(holder)
      asHeld(await tryAcquire(b!, make()))
    })

    property('joins the queue once', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, waiter] = [make(), make()]
      await acquire(a!, holder)
      await loseOnce(env, b!, () => request(b!, waiter))
      await enqueue(b!, waiter)
      await loseOnce(env, b!, () => renew(b!, waiter))
      asWaiting(await renew(b!, waiter))
      assert.equal((await a!.inspect(waiter.name))?.waiting, 1)
      await loseOnce(env, a!, () => a!.release(holder))
      await a!.release(holder)
      asHeld(await renew(b!, waiter))
    })
  })
}

/** Permits are counted once. */
export function retriedPermits({ describe, property }: Suite): void {
  const needs = { kinds: ['semaphore'] } as const
  describe('idempotency: semaphore', () => {
    property('acquires and releases its permits once', needs, async (env) => {
      const [a] = await openEngines(env, 1)
      const make = permitFactory()
      const [two, one] = [2, 1].map((permits) => make(permits))
      for (let round = 0; round < 3; round++) await acquire(a!, two!)
      await acquire(a!, one!)
      assert.deepEqual([await a!.release(two!), await a!.release(two!)], [true, false])
      asAbsent(await tryAcquire(a!, make(3)))
      asHeld(await tryAcquire(a!, make(2)))
    })
  })
}

/** Makes a call and drops its reply. The engine may retry or reject. */
async function loseOnce(
  env: ContractEnvironment,
  engine: Engine,
  call: () => Promise<unknown>,
): Promise<void> {
  await env.loseReply?.(engine)
  try {
    await call()
  } catch (error) {
    if (!(error instanceof EngineError)) throw error
    assert.equal(error.outcome, 'unknown')
  }
}
