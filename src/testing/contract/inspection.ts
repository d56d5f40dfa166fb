import { strict as assert } from 'node:assert'
import type { Engine, QueueEntry, Shape } from '../../core/contract/engine.ts'
import {
  acquire,
  asHeld,
  type ExclusiveLock,
  enqueue,
  entryFactory,
  freshName,
  LONG_MS,
  openEngines,
  queueEntry,
  renew,
  SEMAPHORE_3,
  tryAcquire,
} from './steps.ts'
import type { Suite } from './suite.ts'

/** `inspect` reports holders and waiters, with enough detail to release them. */
export function inspection(suite: Suite, lock: ExclusiveLock): void {
  reports(suite, lock)
  operators(suite, lock)
}

function reports({ describe, property }: Suite, lock: ExclusiveLock): void {
  const needs = { kinds: [lock.shape.kind] } as const
  describe(`inspection: ${lock.title}`, () => {
    property('returns null for an unused lock', needs, async (env) => {
      const [a] = await openEngines(env, 1)
      const holder = entryFactory(lock)()
      assert.equal(await a!.inspect(holder.name), null)
      await acquire(a!, holder)
      await a!.release(holder)
      assert.equal(await a!.inspect(holder.name), null)
    })

    property('reports the holder, its age and its TTL', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const about = JSON.stringify({ host: 'left "one"', pid: 7 })
      const holder = entryFactory(lock)({ about })
      const { fence } = await acquire(a!, holder)
      await env.advance(20)
      const state = await b!.inspect(holder.name)
      assert.ok(state !== null)
      assert.deepEqual(
        [state.name, state.kind, state.capacity, state.waiting],
        [holder.name, lock.shape.kind, lock.shape.capacity, 0],
      )
      assert.deepEqual(state.waiters, [])
      assert.equal(state.holders.length, 1)
      const { ttlMs, heldMs, ...seen } = state.holders[0]!
      const { identity } = holder
      assert.deepEqual(seen, { identity, ours: true, about, permits: lock.permits, fence })
      assert.ok(ttlMs > 0 && ttlMs <= LONG_MS)
      assert.ok(heldMs === 0 || (heldMs >= 10 && heldMs < LONG_MS))
    })

    property('reports the waiters in order', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      await acquire(a!, make())
      const waiters = ['first', 'second', 'third'].map((about) => make({ about }))
      for (const waiter of waiters) await enqueue(b!, waiter)
      const state = await a!.inspect(waiters[0]!.name)
      assert.deepEqual(
        state?.waiters,
        waiters.map(({ identity, permits, about }) => ({ identity, permits, about })),
      )
      assert.equal(state?.waiting, 3)
      for (const waiter of waiters) assert.equal(await a!.release(waiter), true)
      assert.deepEqual((await a!.inspect(waiters[0]!.name))?.waiters, [])
    })
  })
}

function operators({ describe, property }: Suite, lock: ExclusiveLock): void {
  const needs = { kinds: [lock.shape.kind] } as const
  describe(`inspection: ${lock.title}: administration`, () => {
    property('lists 100 waiters, and counts all of them', needs, async (env) => {
      const [a] = await openEngines(env, 1)
      const make = entryFactory(lock)
      const holder = make()
      await acquire(a!, holder)
      const waiters = Array.from({ length: 120 }, () => make())
      await Promise.all(waiters.map((waiter) => enqueue(a!, waiter)))
      const state = await a!.inspect(holder.name)
      assert.deepEqual([state?.waiters.length, state?.waiting], [100, 120])
    })

    property('reports enough detail to release the holder', needs, async (env) => {
      const [a, b] = await openEngines(env, 2)
      const make = entryFactory(lock)
      const [holder, waiter] = [make({ minHoldMs: LONG_MS }), make()]
      await acquire(a!, holder)
      await enqueue(a!, waiter)
      const state = await b!.inspect(holder.name)
      const { identity, permits } = state!.holders[0]!
      assert.equal(await b!.release(make({ identity, permits })), true)
      asHeld(await renew(a!, waiter))
    })
  })
}

/** `list` returns the names of held locks. */
export function listing({ describe, property }: Suite): void {
  describe('inspection: list', () => {
    property('lists held locks by prefix', {}, async (env, { shortMs, openWindow }) => {
      const [a, b] = await openEngines(env, 2)
      const prefix = freshName()
      const held = [`${prefix}:a`, `${prefix}:b`, `${prefix}*`]
      for (const name of held) await acquire(a!, queueEntry(name))
      const gone = [queueEntry(`${prefix}:c`), queueEntry(`${prefix}:d`, { ttlMs: shortMs / 3 })]
      for (const item of gone) await openWindow(item.ttlMs)(() => acquire(a!, item))
      await acquire(a!, queueEntry(`other ${prefix}`))
      await a!.release(gone[0]!)
      await env.advance(shortMs / 2)
      assert.deepEqual(await listAll(b!, prefix), held.sort())
      assert.deepEqual(await listAll(b!, `${prefix}:`), [`${prefix}:a`, `${prefix}:b`])
      assert.deepEqual(await listAll(b!, `${prefix}*`), [`${prefix}*`])
      assert.deepEqual(await listAll(b!, `${prefix}?`), [])
    })

    property('lists page by page', {}, async (env) => {
      const [a] = await openEngines(env, 1)
      const prefix = freshName()
      const names = Array.from({ length: 25 }, (_, index) => `${prefix}:${index}`)
      await Promise.all(names.map((name) => acquire(a!, queueEntry(name))))
      assert.deepEqual(await listAll(a!, prefix, 4), names.sort())
    })

    property('misses no held lock while others are released', {}, async (env) => {
      const [a] = await openEngines(env, 1)
      const prefix = freshName()
      const stay = Array.from({ length: 8 }, (_, index) => `${prefix}:stays:${index}`)
      const leave = Array.from({ length: 8 }, (_, index) => queueEntry(`${prefix}:leaves:${index}`))
      for (const [index, item] of leave.entries()) {
        await acquire(a!, item)
        await acquire(a!, queueEntry(stay[index]!))
      }
      const seen = await listAll(a!, prefix, 3, async () => {
        const next = leave.shift()
        if (next !== undefined) await a!.release(next)
      })
      for (const name of stay) assert.ok(seen.includes(name), `${name} is missing`)
    })

    property('accepts any name', {}, async (env) => {
      const [a] = await openEngines(env, 1)
      const prefix = freshName()
      for (const odd of ODD_NAMES) {
        const make = () => queueEntry(`${prefix}${odd}`)
        const holder = make()
        await acquire(a!, holder)
        assert.equal((await tryAcquire(a!, make())).state, 'absent')
        assert.equal((await a!.inspect(holder.name))?.name, holder.name)
        assert.deepEqual(await listAll(a!, holder.name), [holder.name])
        assert.equal(await a!.release(holder), true)
      }
    })
  })
}

/** `inspect` reports each holder of a semaphore. */
export function semaphoreHolders({ describe, property }: Suite): void {
  const needs = { kinds: ['semaphore'] } as const
  describe('inspection: semaphore', () => {
    property('shows every holder with its permits', needs, async (env) => {
      const [a] = await openEngines(env, 1)
      const name = freshName()
      const entries = [1, 2].map((permits) =>
        queueEntry(name, { shape: SEMAPHORE_3, permits, about: `takes ${permits}` }),
      )
      for (const item of entries) await acquire(a!, item)
      const state = await a!.inspect(name)
      const shown = ({
        identity,
        permits,
        about,
      }: Pick<QueueEntry, 'identity' | 'permits' | 'about'>) => `${identity} ${permits} ${about}`
      assert.deepEqual(state?.holders.map(shown).sort(), entries.map(shown).sort())
      assert.equal(state?.capacity, 3)
    })

    property('shows every holder, however many', needs, async (env) => {
      const [a] = await openEngines(env, 1)
      const shape: Shape = { kind: 'semaphore', capacity: 1_000 }
      const name = freshName()
      const entries = Array.from({ length: 230 }, () => queueEntry(name, { shape }))
      await Promise.all(entries.map((item) => acquire(a!, item)))
      const shown = (await a!.inspect(name))?.holders.map(({ identity }) => identity)
      assert.deepEqual(shown?.sort(), entries.map(({ identity }) => identity).sort())
    })
  })
}

const ODD_NAMES = [
  ' ',
  '{}',
  '{a}{b}',
  '}{',
  '\0',
  'a\r\nb',
  '%*?[x]\\',
  '"\'`$1',
  'größe 鍵 🔒',
  'x'.repeat(1000),
]

async function listAll(
  engine: Engine,
  prefix: string,
  limit = 100,
  between: () => Promise<void> = async () => undefined,
): Promise<string[]> {
  const names = new Set<string>()
  let cursor: string | undefined
  for (let pages = 0; pages < 10_000; pages++) {
    const page = await engine.list({ prefix, limit, ...(cursor === undefined ? {} : { cursor }) })
    for (const name of page.names) names.add(name)
    cursor = page.cursor
    if (cursor === undefined) return [...names].sort()
    await between()
  }
  throw new Error('list() did not reach a last page')
}
