import { strict as assert } from 'node:assert'
import {
  acquire,
  asHeld,
  type ExclusiveLock,
  enqueue,
  entryFactory,
  freshName,
  openEngines,
  permitFactory,
  queueEntry,
  renew,
  SEMAPHORE_3,
  untilAcquired,
  untilHeld,
} from './steps.ts'
import type { Suite } from './suite.ts'

/** Each grant's fencing token is greater than every earlier one. */
export function fencing({ describe, property }: Suite, lock: ExclusiveLock): void {
  const needs = { kinds: [lock.shape.kind], fence: true } as const
  describe(`fencing: ${lock.title}`, () => {
    property('grows with every grant, in any process', needs, async (env) => {
      const engines = await openEngines(env, 3)
      const make = entryFactory(lock)
      const fences = []
      for (let round = 0; round < 12; round++) {
        const engine = engines[round % 3]!
        const holder = make()
        fences.push((await acquire(engine, holder)).fence)
        await engine.release(holder)
      }
      assertGrows(fences)
    })

    property('grows after a lease expired', needs, async (env, { shortMs, openWindow }) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const inTime = openWindow(shortMs / 3)
      const before = await inTime(() => acquire(a!, make({ ttlMs: shortMs / 3 })))
      const after = await untilAcquired(env, b!, make())
      assertGrows([before.fence, after.fence])
    })

    property('grows from one waiter to the next', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const entries = [make(), make(), make(), make()]
      const fences = [(await acquire(a!, entries[0]!)).fence]
      for (const waiter of entries.slice(1)) await enqueue(b!, waiter)
      for (const [index, waiter] of entries.slice(1).entries()) {
        await a!.release(entries[index]!)
        fences.push((await untilHeld(env, b!, waiter)).fence)
      }
      assertGrows(fences)
    })

    property('stays the same as long as a lease lasts', needs, async (env) => {
      const [a] = await openEngines(env, 1)
      const holder = entryFactory(lock)()
      const { fence } = await acquire(a!, holder)
      await env.advance(5)
      assert.equal(asHeld(await renew(a!, holder)).fence, fence)
      assert.equal((await acquire(a!, holder)).fence, fence)
    })
  })
}

/** Concurrent holders have distinct fencing tokens. */
export function sharedFences({ describe, property }: Suite): void {
  const needs = { kinds: ['semaphore'], fence: true } as const
  describe('fencing: semaphore', () => {
    property('gives every holder its own token', needs, async (env) => {
      const [a] = await openEngines(env, 1)
      const make = permitFactory()
      const first = [1, 1, 1].map((permits) => make(permits))
      const fences = []
      for (const item of first) fences.push((await acquire(a!, item)).fence)
      const next = [1, 1].map((permits) => make(permits))
      for (const item of next) await enqueue(a!, item)
      for (const item of first) await a!.release(item)
      for (const item of next) fences.push((await untilHeld(env, a!, item)).fence)
      assertGrows(fences)
    })

    property('grows when the name is reused with another capacity', needs, async (env) => {
      const [a] = await openEngines(env, 1)
      const name = freshName()
      const one = queueEntry(name, { shape: SEMAPHORE_3 })
      const other = queueEntry(name, { shape: { kind: 'semaphore', capacity: 5 } })
      const before = await acquire(a!, one)
      await a!.release(one)
      assertGrows([before.fence, (await acquire(a!, other)).fence])
    })
  })
}

function assertGrows(fences: readonly number[]): void {
  for (const [index, fence] of fences.entries()) {
    assert.ok(Number.isSafeInteger(fence), `fence ${fence} is not a safe integer`)
    const before = fences[index - 1] ?? 0
    assert.ok(fence > before, `fence ${fence} came after ${before}`)
  }
}

/** Only the holder can raise the fencing token. Composite engines and handover rely on this. */
export function raising({ describe, property }: Suite, lock: ExclusiveLock): void {
  const needs = { kinds: [lock.shape.kind], fence: true } as const
  describe(`fencing: ${lock.title}: raising the token`, () => {
    property('raises the token of the holder and later holders', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, waiter] = [make(), make()]
      const { fence } = await acquire(a!, holder)
      await enqueue(b!, waiter)
      const raised = fence + 5_000_000_000
      assert.equal(asHeld(await renew(a!, { ...holder, fence: raised })).fence, raised)
      assert.equal(asHeld(await renew(a!, { ...holder, fence: raised })).fence, raised)
      assert.equal(asHeld(await renew(a!, holder)).fence, raised)
      assert.equal((await acquire(a!, holder)).fence, raised)
      assert.equal((await a!.inspect(holder.name))?.holders[0]?.fence, raised)
      await a!.release(holder)
      const next = await untilHeld(env, b!, waiter)
      assert.ok(next.fence > raised)
      await b!.release(waiter)
      assert.ok((await acquire(a!, make())).fence > next.fence)
    })

    property('issues a token no smaller than the proposed one', needs, async (env) => {
      const [a] = await openEngines(env, 1)
      const make = entryFactory(lock)
      const acquireWith = async (fence: number): Promise<number> => {
        const holder = make({ fence })
        const issued = (await acquire(a!, holder)).fence
        assert.equal((await acquire(a!, holder)).fence, issued)
        assert.equal((await a!.inspect(holder.name))?.holders[0]?.fence, issued)
        await a!.release(holder)
        return issued
      }
      const first = await acquireWith(1)
      const proposed = first + 5_000_000_000
      const second = await acquireWith(proposed)
      assert.ok(second >= proposed)
      // A proposal that equals an earlier token, or is below it, must be exceeded.
      assertGrows([first, second, await acquireWith(second), await acquireWith(1)])
    })

    property('never lowers the token', needs, async (env) => {
      const [a] = await openEngines(env, 1)
      const make = entryFactory(lock)
      const holder = make()
      const { fence } = await acquire(a!, holder)
      assert.equal(asHeld(await renew(a!, { ...holder, fence: 1 })).fence, fence)
      await a!.release(holder)
      assert.ok((await acquire(a!, make())).fence > fence)
    })

    property('has no effect for an entry that is not a holder', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, waiter, stranger] = [make(), make(), make()]
      const { fence } = await acquire(a!, holder)
      const raised = fence + 5_000_000_000
      await enqueue(b!, waiter)
      assert.equal((await renew(b!, { ...waiter, fence: raised })).state, 'waiting')
      assert.equal((await renew(b!, { ...stranger, fence: raised })).state, 'absent')
      assert.equal(asHeld(await renew(a!, holder)).fence, fence)
      await b!.release(waiter)
      await a!.release(holder)
      assert.equal((await renew(a!, { ...holder, fence: raised })).state, 'absent')
      const next = await acquire(b!, make())
      assert.ok(next.fence > fence && next.fence < raised)
    })
  })
}
