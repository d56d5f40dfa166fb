import { strict as assert } from 'node:assert'
import type { QueueEntry, Shape } from '../../core/contract/engine.ts'
import {
  acquire,
  asAbsent,
  asHeld,
  asWaiting,
  enqueue,
  freshName,
  openEngines,
  outcome,
  queueEntry,
  renew,
  tryAcquire,
  waitLikeCaller,
} from './steps.ts'
import type { Suite } from './suite.ts'

const semaphoreOf = (capacity: number): Shape => ({ kind: 'semaphore', capacity })

/** Returns a factory for entries of one new semaphore, each with its own capacity. */
function shared(): (capacity: number, overrides?: Partial<QueueEntry>) => QueueEntry {
  const name = freshName()
  return (capacity, overrides) => queueEntry(name, { shape: semaphoreOf(capacity), ...overrides })
}

/** Processes may disagree about a semaphore's capacity. Each entry is admitted by its own. */
export function capacities({ describe, property }: Suite): void {
  const needs = { kinds: ['semaphore'] } as const
  describe('capacities of one semaphore', () => {
    for (const [few, many] of [
      [2, 4],
      [1, 3],
    ] as const) {
      property(`grows from ${few} to ${many} while it is held`, needs, async (env) => {
        const [a, b] = await openEngines(env, 2)
        const make = shared()
        const old = Array.from({ length: few }, () => make(few))
        for (const item of old) await acquire(a!, item)
        asAbsent(await tryAcquire(a!, make(few)))
        const fresh = Array.from({ length: many - few }, () => make(many))
        for (const item of fresh) await acquire(b!, item)
        asAbsent(await tryAcquire(b!, make(many)))
        const { name } = fresh[0]!
        assert.equal((await a!.inspect(name))?.capacity, many)
        for (const item of old) asHeld(await renew(a!, item))
        for (const item of fresh) asHeld(await renew(b!, item))
        for (const item of old) assert.equal(await a!.release(item), true)
        // The smaller capacity still applies to a new entry, although no holder uses it.
        const taken = many - few
        const last = await tryAcquire(a!, make(few))
        assert.equal(last.state, taken < few ? 'held' : 'absent')
      })

      property(`shrinks from ${many} to ${few} while it is held`, needs, async (env) => {
        const [a, b] = await openEngines(env, 2)
        const make = shared()
        const old = Array.from({ length: many }, () => make(many))
        for (const item of old) await acquire(a!, item)
        const next = make(few)
        const status = await enqueue(b!, next)
        for (const item of old.slice(0, many - few)) {
          await a!.release(item)
          asWaiting(await renew(b!, next))
        }
        const granted = waitLikeCaller(env, b!, next, status)
        await a!.release(old[many - few]!)
        await outcome(env, granted)
        asAbsent(await tryAcquire(b!, make(few)))
        for (const item of old.slice(many - few + 1)) asHeld(await renew(a!, item))
      })
    }

    property(
      'does not let others overtake a waiter with a smaller capacity',
      needs,
      async (env) => {
        const [a, b] = await openEngines(env, 2)
        const make = shared()
        const holders = [make(4), make(4)]
        for (const item of holders) await acquire(a!, item)
        const small = make(2)
        const first = await enqueue(b!, small)
        const large = make(4, { permits: 2 })
        const second = await enqueue(a!, large)
        asAbsent(await tryAcquire(a!, make(4)))
        const both = [waitLikeCaller(env, b!, small, first), waitLikeCaller(env, a!, large, second)]
        await a!.release(holders[0]!)
        const [one, two] = await outcome(env, Promise.all(both))
        assert.ok(two!.fence > one!.fence, 'the later entry was granted first')
        asAbsent(await tryAcquire(a!, make(4)))
      },
    )

    property(
      'reports the capacity of the current holder',
      needs,
      async (env, { shortMs, openWindow }) => {
        const [a, b] = await openEngines(env, 2)
        const make = shared()
        const inTime = openWindow(shortMs)
        await acquire(a!, make(3, { permits: 2, ttlMs: shortMs }))
        const large = make(3, { permits: 2 })
        const first = await inTime(() => enqueue(a!, large))
        const small = make(1)
        const second = await enqueue(b!, small)
        await outcome(env, waitLikeCaller(env, a!, large, first))
        assert.equal((await a!.inspect(large.name))?.capacity, 3)
        const granted = waitLikeCaller(env, b!, small, second)
        assert.equal(await a!.release(large), true)
        await outcome(env, granted)
        assert.equal((await a!.inspect(small.name))?.capacity, 1)
      },
    )

    property('admits each entry by its own capacity', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = shared()
      const single = make(1)
      await acquire(a!, single)
      const pair = make(3, { permits: 2 })
      await acquire(b!, pair)
      const next = make(1)
      const status = await enqueue(a!, next)
      assert.equal(await b!.release(pair), true)
      asWaiting(await renew(a!, next))
      const granted = waitLikeCaller(env, a!, next, status)
      assert.equal(await a!.release(single), true)
      await outcome(env, granted)
      assert.equal(await a!.release(next), true)
      assert.equal(await a!.inspect(single.name), null)
    })
  })
}
