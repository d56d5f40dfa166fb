import { strict as assert } from 'node:assert'
import type { Shape } from '../../core/contract/engine.ts'
import { ShapeError } from '../../core/contract/errors.ts'
import {
  acquire,
  asAbsent,
  asHeld,
  enqueue,
  freshName,
  holders,
  LONG_MS,
  openEngines,
  queueEntry,
  READ_WRITE,
  renew,
  request,
  SEMAPHORE_3,
  SHORT_MS,
  tryAcquire,
  untilAcquired,
} from './steps.ts'
import type { Suite } from './suite.ts'

const MUTEX: Shape = { kind: 'mutex', capacity: 1 }
const ELECTION: Shape = { kind: 'election', capacity: 1 }

const PAIRS: readonly (readonly [string, Shape, Shape])[] = [
  ['mutex as a semaphore', MUTEX, SEMAPHORE_3],
  ['mutex as a semaphore of one', MUTEX, { kind: 'semaphore', capacity: 1 }],
  ['mutex as an election', MUTEX, ELECTION],
  ['semaphore as a mutex', SEMAPHORE_3, MUTEX],
  ['read-write lock as a mutex', READ_WRITE, MUTEX],
  ['election as a read-write lock', ELECTION, READ_WRITE],
]

/** A name in use belongs to one kind of lock. */
export function shape({ describe, property }: Suite): void {
  describe('shape', () => {
    for (const [title, found, wanted] of PAIRS) {
      const needs = { kinds: [found.kind, wanted.kind] }
      property(`refuses to use a held ${title}, and changes nothing`, needs, async (env) => {
        const [a, b] = await openEngines(env, 2)
        const name = freshName()
        const holder = queueEntry(name, { shape: found })
        await acquire(a!, holder)
        const other = queueEntry(name, { shape: wanted })
        for (const call of [tryAcquire, request]) {
          await assert.rejects(call(b!, other), (error) => {
            assert.ok(error instanceof ShapeError)
            assert.deepEqual([error.wanted, error.found], [wanted, found])
            return true
          })
        }
        asAbsent(await renew(b!, other))
        assert.equal(await b!.release(other), false)
        asHeld(await renew(a!, holder))
        assert.deepEqual(
          (await holders(a!, name)).map(({ identity }) => identity),
          [holder.identity],
        )
      })

      property(`reuses a free ${title}`, needs, async (env) => {
        const [a, b] = await openEngines(env, 2)
        const name = freshName()
        const [holder, waiter] = [
          queueEntry(name, { shape: found, permits: found.capacity }),
          queueEntry(name, { shape: found }),
        ]
        await acquire(a!, holder)
        await enqueue(a!, waiter)
        await a!.release(holder)
        await a!.release(waiter)
        await acquire(b!, queueEntry(name, { shape: wanted }))
        await assert.rejects(request(a!, holder), ShapeError)
      })
    }

    const needs = { kinds: [MUTEX.kind, SEMAPHORE_3.kind] }
    property('reuses a name whose lease has expired', needs, async (env) => {
      const [a] = await openEngines(env, 1)
      const name = freshName()
      const holder = queueEntry(name, { ttlMs: SHORT_MS / 3 })
      await acquire(a!, holder)
      await env.advance(SHORT_MS)
      const next = queueEntry(name, { shape: SEMAPHORE_3 })
      await untilAcquired(env, a!, next)
      asAbsent(await renew(a!, holder))
      assert.equal((await a!.inspect(name))?.kind, 'semaphore')
    })

    for (const [found, wanted] of [
      [MUTEX, SEMAPHORE_3],
      [SEMAPHORE_3, MUTEX],
    ] as const) {
      const title = `reuses a ${found.kind} whose last waiter expired as a ${wanted.kind}`
      property(title, needs, async (env, { shortMs, openWindow }) => {
        const [a] = await openEngines(env, 1)
        const name = freshName()
        const shortLived = { shape: found, permits: found.capacity, ttlMs: shortMs }
        const inTime = openWindow(shortMs)
        await inTime(async () => {
          await acquire(a!, queueEntry(name, shortLived))
          await enqueue(a!, queueEntry(name, { ...shortLived, waitTtlMs: shortMs / 3 }))
        })
        await env.advance(shortMs)
        await untilAcquired(env, a!, queueEntry(name, { shape: wanted }))
      })
    }

    property('keeps the kind of a lock during a minimum hold', needs, async (env) => {
      const [a] = await openEngines(env, 1)
      const name = freshName()
      const holder = queueEntry(name, { minHoldMs: LONG_MS })
      await acquire(a!, holder)
      await a!.release(holder)
      await assert.rejects(request(a!, queueEntry(name, { shape: SEMAPHORE_3 })), ShapeError)
    })
  })
}
