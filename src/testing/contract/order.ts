import { strict as assert } from 'node:assert'
import { ALL, type Engine, type QueueEntry } from '../../core/contract/engine.ts'
import {
  acquire,
  asAbsent,
  asHeld,
  asWaiting,
  type ExclusiveLock,
  enqueue,
  entryFactory,
  FRONT,
  freshName,
  LONG_MS,
  listen,
  openEngines,
  outcome,
  permitFactory,
  queueEntry,
  READ_WRITE,
  renew,
  request,
  tryAcquire,
  untilHeld,
} from './steps.ts'
import type { Suite } from './suite.ts'

/** First come, first served. */
export function order(suite: Suite, lock: ExclusiveLock): void {
  arrivals(suite, lock)
  tickets(suite, lock)
}

function arrivals({ describe, property }: Suite, lock: ExclusiveLock): void {
  const needs = { kinds: [lock.shape.kind], fifo: true } as const
  describe(`order: ${lock.title}`, () => {
    property('grants in the order of arrival', needs, async (env) => {
      const engines = await openEngines(env, 3)
      const make = entryFactory(lock)
      const entries = Array.from({ length: 6 }, (_, index) => ({
        engine: engines[index % 3]!,
        entry: make(),
      }))
      for (const [index, item] of entries.entries()) {
        const status = await request(item.engine, item.entry)
        assert.equal(status.state, index === 0 ? 'held' : 'waiting')
      }
      for (const [index, { engine, entry }] of entries.entries()) {
        await untilHeld(env, engine, entry)
        for (const later of entries.slice(index + 1))
          asWaiting(await renew(later.engine, later.entry))
        assert.equal(await engine.release(entry), true)
      }
    })

    property('reports the position in the queue', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      await acquire(a!, make())
      const waiters = [make(), make(), make()]
      const seen = []
      for (const waiter of waiters) seen.push(await enqueue(b!, waiter))
      assert.deepEqual(
        seen.map(({ ahead }) => ahead),
        [0, 1, 2],
      )
      assert.equal(new Set(seen.map(({ ticket }) => ticket)).size, 3)
      assert.equal(await b!.release(waiters[0]!), true)
      assert.equal(asWaiting(await renew(b!, waiters[2]!)).ahead, 1)
    })

    property('does not let a non-waiting caller jump the queue', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, waiter] = [make(), make()]
      await acquire(a!, holder)
      await enqueue(a!, waiter)
      await a!.release(holder)
      asAbsent(await tryAcquire(b!, make()))
      await untilHeld(env, a!, waiter)
    })
  })
}

function tickets({ describe, property }: Suite, lock: ExclusiveLock): void {
  const needs = { kinds: [lock.shape.kind], fifo: true } as const
  describe(`order: ${lock.title}: tickets`, () => {
    property(
      'restores the position of a lost entry by its ticket',
      needs,
      async (env, { shortMs, openWindow }) => {
        const [a, b] = await openEngines(env, 2)
        const make = entryFactory(lock)
        const [holder, first, third] = [make(), make(), make()]
        let second = make({ waitTtlMs: shortMs / 3 })
        await acquire(a!, holder)
        await enqueue(b!, first)
        const inTime = openWindow(second.waitTtlMs)
        const { ticket } = await enqueue(b!, second)
        const { ahead } = await enqueue(b!, third)
        await inTime(() => assert.equal(ahead, 2))
        await env.settle(async () => (await a!.inspect(holder.name))?.waiting === 2)
        second = { ...second, waitTtlMs: LONG_MS }
        const back = asWaiting(await b!.acquire({ ...second, wait: true, ticket }))
        assert.deepEqual([back.ahead, back.ticket], [1, ticket])
        assert.equal(asWaiting(await renew(b!, third)).ahead, 2)
        // New entries go last, and a queued entry keeps its ticket even if it claims another.
        assert.equal((await enqueue(a!, make())).ahead, 3)
        assert.equal(asWaiting(await b!.acquire({ ...third, wait: true, ticket: 1 })).ahead, 2)
        await a!.release(holder)
        await untilHeld(env, b!, first)
        await b!.release(first)
        await untilHeld(env, b!, second)
      },
    )

    property('puts a front claim ahead of all waiters', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, waiter, first] = [make(), make(), make()]
      await acquire(a!, holder)
      await enqueue(b!, waiter)
      assert.equal(asWaiting(await a!.acquire({ ...first, ...FRONT, wait: true })).ahead, 0)
      assert.equal(asWaiting(await renew(b!, waiter)).ahead, 1)
      await a!.release(holder)
      await untilHeld(env, a!, first)
      asWaiting(await renew(b!, waiter))
    })
  })
}

/** The first entry that does not fit blocks all entries behind it. */
export function weights({ describe, property }: Suite): void {
  const needs = { kinds: ['semaphore'], fifo: true } as const
  describe('order: semaphore', () => {
    property('keeps a small request behind a large one', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = permitFactory()
      const [holder, large, small] = [make(2), make(2), make(1)]
      await acquire(a!, holder)
      await enqueue(b!, large)
      assert.equal((await enqueue(b!, small)).ahead, 1)
      asAbsent(await tryAcquire(a!, make(1)))
      await a!.release(holder)
      await untilHeld(env, b!, large)
      await untilHeld(env, b!, small)
    })

    property('grants the next waiter when a large request leaves', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = permitFactory()
      const [holder, large, small] = [make(2), make(2), make(1)]
      await acquire(a!, holder)
      await enqueue(b!, large)
      await enqueue(b!, small)
      assert.equal(await b!.release(large), true)
      await untilHeld(env, b!, small)
      asHeld(await renew(a!, holder))
    })

    property(
      'notifies the next waiter when a large request stops waiting',
      { ...needs, push: true },
      async (env) => {
        const [a, b] = await openEngines(env, 2)
        const make = permitFactory()
        const [large, small] = [make(2), make(1)]
        await acquire(a!, make(2))
        await enqueue(b!, large)
        await enqueue(b!, small)
        const notification = listen(b!, small)
        asAbsent(await tryAcquire(b!, large))
        asHeld(await outcome(env, notification))
      },
    )

    property('grants as many waiters as fit after one release', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = permitFactory()
      const holder = make(3)
      await acquire(a!, holder)
      const waiters = [make(1), make(1), make(2), make(1)]
      for (const waiter of waiters) await enqueue(b!, waiter)
      await a!.release(holder)
      await statesAre(b!, waiters, ['held', 'held', 'waiting', 'waiting'])
      await b!.release(waiters[0]!)
      await statesAre(b!, waiters.slice(1), ['held', 'held', 'waiting'])
    })
  })
}

/** Neither readers nor writers starve. */
export function fairReaders({ describe, property }: Suite): void {
  const needs = { kinds: ['read-write'], fifo: true } as const
  const reader = (name: string) => queueEntry(name, { shape: READ_WRITE, permits: 1 })
  const writer = (name: string) => queueEntry(name, { shape: READ_WRITE, permits: ALL })
  describe('order: read-write lock', () => {
    property('keeps new readers behind a writer that waits', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const name = freshName()
      const [first, second, late] = [reader(name), reader(name), reader(name)]
      const waiting = writer(name)
      await acquire(a!, first)
      await acquire(a!, second)
      await enqueue(b!, waiting)
      assert.equal((await enqueue(a!, late)).ahead, 1)
      await a!.release(first)
      asWaiting(await renew(b!, waiting))
      await a!.release(second)
      await untilHeld(env, b!, waiting)
      asWaiting(await renew(a!, late))
      await b!.release(waiting)
      await untilHeld(env, a!, late)
    })

    property('admits readers up to the next writer', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const name = freshName()
      const holder = writer(name)
      await acquire(a!, holder)
      const entries = [reader(name), reader(name), writer(name), reader(name)]
      for (const item of entries) await enqueue(b!, item)
      await a!.release(holder)
      await statesAre(b!, entries, ['held', 'held', 'waiting', 'waiting'])
    })
  })
}

async function statesAre(
  engine: Engine,
  entries: readonly QueueEntry[],
  states: readonly string[],
): Promise<void> {
  const statuses = await engine.renew(entries)
  assert.deepEqual(
    statuses.map((status) => status.state),
    states,
  )
}
