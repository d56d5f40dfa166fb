import { strict as assert } from 'node:assert'
import type { QueueEntry, Shape } from '../../core/contract/engine.ts'
import {
  asAbsent,
  asHeld,
  asWaiting,
  attempt,
  freshName,
  look,
  outcome,
  patiently,
  place,
  processes,
  queue,
  type Suite,
  take,
} from './world.ts'

const semaphoreOf = (capacity: number): Shape => ({ kind: 'semaphore', capacity })

/** Makes places of one fresh name, each with a capacity of its own. */
function shared(): (capacity: number, details?: Partial<QueueEntry>) => QueueEntry {
  const name = freshName()
  return (capacity, details) => place(name, { shape: semaphoreOf(capacity), ...details })
}

/**
 * Processes that name different capacities share a semaphore: each place is judged by the capacity
 * that it came with.
 */
export function capacities({ describe, property }: Suite): void {
  const needs = { kinds: ['semaphore'] } as const
  describe('capacities of one semaphore', () => {
    for (const [few, many] of [
      [2, 4],
      [1, 3],
    ] as const) {
      property(`grows from ${few} to ${many} while it is held`, needs, async (world) => {
        const [a, b] = await processes(world, 2)
        const make = shared()
        const old = Array.from({ length: few }, () => make(few))
        for (const each of old) await take(a!, each)
        asAbsent(await attempt(a!, make(few)))
        const fresh = Array.from({ length: many - few }, () => make(many))
        for (const each of fresh) await take(b!, each)
        asAbsent(await attempt(b!, make(many)))
        const { name } = fresh[0]!
        assert.equal((await a!.inspect(name))?.capacity, many)
        for (const each of old) asHeld(await look(a!, each))
        for (const each of fresh) asHeld(await look(b!, each))
        for (const each of old) assert.equal(await a!.release(each), true)
        // Nobody has the smaller capacity any more, and its place needs what is free of it.
        const taken = many - few
        const last = await attempt(a!, make(few))
        assert.equal(last.state, taken < few ? 'held' : 'absent')
      })

      property(`shrinks from ${many} to ${few} while it is held`, needs, async (world) => {
        const [a, b] = await processes(world, 2)
        const make = shared()
        const old = Array.from({ length: many }, () => make(many))
        for (const each of old) await take(a!, each)
        const next = make(few)
        const standing = await queue(b!, next)
        for (const each of old.slice(0, many - few)) {
          await a!.release(each)
          asWaiting(await look(b!, next))
        }
        const granted = patiently(world, b!, next, standing)
        await a!.release(old[many - few]!)
        await outcome(world, granted)
        asAbsent(await attempt(b!, make(few)))
        for (const each of old.slice(many - few + 1)) asHeld(await look(a!, each))
      })
    }

    property('lets nobody overtake a place of a smaller capacity', needs, async (world) => {
      const [a, b] = await processes(world, 2)
      const make = shared()
      const holders = [make(4), make(4)]
      for (const each of holders) await take(a!, each)
      const small = make(2)
      const first = await queue(b!, small)
      const large = make(4, { permits: 2 })
      const second = await queue(a!, large)
      asAbsent(await attempt(a!, make(4)))
      const both = [patiently(world, b!, small, first), patiently(world, a!, large, second)]
      await a!.release(holders[0]!)
      const [one, two] = await outcome(world, Promise.all(both))
      assert.ok(two!.fence > one!.fence, 'the later place was granted first')
      asAbsent(await attempt(a!, make(4)))
    })

    property(
      'tells the capacity of who holds it, not of who has left',
      needs,
      async (world, { shortMs, openWindow }) => {
        const [a, b] = await processes(world, 2)
        const make = shared()
        const inTime = openWindow(shortMs)
        await take(a!, make(3, { permits: 2, ttlMs: shortMs }))
        const large = make(3, { permits: 2 })
        const first = await inTime(() => queue(a!, large))
        const small = make(1)
        const second = await queue(b!, small)
        await outcome(world, patiently(world, a!, large, first))
        assert.equal((await a!.inspect(large.name))?.capacity, 3)
        const granted = patiently(world, b!, small, second)
        assert.equal(await a!.release(large), true)
        await outcome(world, granted)
        assert.equal((await a!.inspect(small.name))?.capacity, 1)
      },
    )

    property('weighs permits by the capacity of their place', needs, async (world) => {
      const [a, b] = await processes(world, 2)
      const make = shared()
      const single = make(1)
      await take(a!, single)
      const pair = make(3, { permits: 2 })
      await take(b!, pair)
      const next = make(1)
      const standing = await queue(a!, next)
      assert.equal(await b!.release(pair), true)
      asWaiting(await look(a!, next))
      const granted = patiently(world, a!, next, standing)
      assert.equal(await a!.release(single), true)
      await outcome(world, granted)
      assert.equal(await a!.release(next), true)
      assert.equal(await a!.inspect(single.name), null)
    })
  })
}
