import { strict as assert } from 'node:assert'
import { ALL } from '../../core/contract/engine.ts'
import {
  acquire,
  asAbsent,
  asHeld,
  type ExclusiveLock,
  enqueue,
  entryFactory,
  freshName,
  holders,
  openEngines,
  permitFactory,
  queueEntry,
  READ_WRITE,
  renew,
  SEMAPHORE_3,
  tryAcquire,
} from './steps.ts'
import type { Suite } from './suite.ts'

/** A lock has one holder at a time, and only the holder can renew or release it. */
export function exclusion({ describe, property }: Suite, lock: ExclusiveLock): void {
  const needs = { kinds: [lock.shape.kind] }
  describe(`exclusion: ${lock.title}`, () => {
    property('grants a free lock at once', needs, async (env) => {
      const [engine] = await openEngines(env, 1)
      const first = entryFactory(lock)()
      const sentAt = env.clock.now()
      const held = asHeld(await tryAcquire(engine!, first))
      assert.ok(held.deadline > sentAt)
      assert.ok(held.deadline <= env.clock.now() + first.ttlMs)
      assert.ok(Number.isSafeInteger(held.fence) && held.fence > 0)
    })

    property('excludes other callers in any process', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const holder = make()
      await acquire(a!, holder)
      for (const engine of [a!, b!]) {
        const { occupant } = asAbsent(await tryAcquire(engine, make()))
        if (occupant !== undefined) assert.equal(occupant.identity, holder.identity)
      }
      asHeld(await renew(a!, holder))
    })

    property('grants exactly one of many concurrent callers', needs, async (env) => {
      const engines = await openEngines(env, 4)
      const make = entryFactory(lock)
      for (let round = 0; round < 3; round++) {
        const contenders = Array.from({ length: 20 }, () => make())
        const statuses = await Promise.all(
          contenders.map((contender, index) => tryAcquire(engines[index % 4]!, contender)),
        )
        const winners = contenders.filter((_, index) => statuses[index]?.state === 'held')
        assert.equal(winners.length, 1)
        assert.equal(await engines[0]!.release(winners[0]!), true)
      }
    })

    property('is free again after a release', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const first = make()
      await acquire(a!, first)
      assert.equal(await a!.release(first), true)
      asHeld(await tryAcquire(b!, make()))
      asAbsent(await renew(a!, first))
    })

    property('cannot be released or renewed by another identity', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, stranger] = [make(), make()]
      await acquire(a!, holder)
      assert.equal(await b!.release(stranger), false)
      asAbsent(await renew(b!, stranger))
      asHeld(await renew(a!, holder))
    })

    property('is not acquired by a renewal', needs, async (env) => {
      const [a] = await openEngines(env, 1)
      const make = entryFactory(lock)
      const stranger = make()
      asAbsent(await renew(a!, stranger))
      assert.equal(await a!.release(stranger), false)
      asHeld(await tryAcquire(a!, make()))
    })
  })
}

/** Granted permits never exceed the capacity. */
export function capacity({ describe, property }: Suite): void {
  const needs = { kinds: ['semaphore'] } as const
  describe('exclusion: semaphore', () => {
    property('grants as many contenders as there are permits', needs, async (env) => {
      const engines = await openEngines(env, 4)
      const make = permitFactory()
      const statuses = await Promise.all(
        Array.from({ length: 20 }, (_, index) => tryAcquire(engines[index % 4]!, make(1))),
      )
      assert.equal(statuses.filter((status) => status.state === 'held').length, 3)
    })

    property('counts the permits of each entry', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = permitFactory()
      const two = make(2)
      await acquire(a!, two)
      asAbsent(await tryAcquire(b!, make(2)))
      await acquire(b!, make(1))
      asAbsent(await tryAcquire(b!, make(1)))
      await a!.release(two)
      asAbsent(await tryAcquire(b!, make(3)))
      asHeld(await tryAcquire(b!, make(2)))
    })

    property('gives each entry its own lease', needs, async (env) => {
      const [a] = await openEngines(env, 1)
      const name = freshName()
      const all = [1, 1, 1].map((permits) => queueEntry(name, { shape: SEMAPHORE_3, permits }))
      for (const item of all) await acquire(a!, item)
      assert.equal(await a!.release(all[1]!), true)
      asHeld(await renew(a!, all[0]!))
      asAbsent(await renew(a!, all[1]!))
      asHeld(await renew(a!, all[2]!))
      assert.equal((await holders(a!, name)).length, 2)
    })
  })
}

/** Many readers or one writer. */
export function readersAndWriters({ describe, property }: Suite): void {
  const needs = { kinds: ['read-write'] } as const
  const reader = (name: string) => queueEntry(name, { shape: READ_WRITE, permits: 1 })
  const writer = (name: string) => queueEntry(name, { shape: READ_WRITE, permits: ALL })
  describe('exclusion: read-write lock', () => {
    property('admits readers together and excludes the writer', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const name = freshName()
      const readers = Array.from({ length: 10 }, () => reader(name))
      for (const [index, item] of readers.entries()) await acquire(index % 2 === 0 ? a! : b!, item)
      asAbsent(await tryAcquire(b!, writer(name)))
      for (const item of readers) assert.equal(await a!.release(item), true)
      asHeld(await tryAcquire(b!, writer(name)))
    })

    property('excludes readers while a writer holds the lock', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const name = freshName()
      const first = writer(name)
      await acquire(a!, first)
      asAbsent(await tryAcquire(b!, reader(name)))
      await enqueue(b!, reader(name))
      await a!.release(first)
      asAbsent(await tryAcquire(a!, writer(name)))
    })
  })
}
