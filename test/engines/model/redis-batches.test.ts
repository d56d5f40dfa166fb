// @module-tag redis
import * as fc from 'fast-check'
import { expect, it, onTestFinished } from 'vitest'
import { connectRedis } from '../../../src/engines/redis/index.ts'
import { freshName, queueEntry } from '../../../src/testing/contract/steps.ts'
import { enableBatching, endContention, loadScripts } from '../../support/clients/holdfasts.ts'
import { seed } from '../../support/random.ts'
import { startServer } from '../../support/servers/servers.ts'
import { describeServers } from '../../support/servers/servers-under-test.ts'
import { subscribed } from './redis-world.ts'
import { type Actor, Reference, snapshotOf } from './reference.ts'

const RUNS = Number(process.env['HOLDFAST_MODEL_RUNS'] ?? 60)
const LOCKS = 8

/** Most steps acquire a free lock or release a held one, so that uncontended.lua can run them. */
const step = fc.record({
  lock: fc.nat(LOCKS - 1),
  action: fc.oneof(
    { weight: 12, arbitrary: fc.constant('toggle') },
    fc.constantFrom('try', 'wait', 'retry', 'release again'),
  ),
})

type Step = typeof step extends fc.Arbitrary<infer T> ? T : never

/** The calls of a burst start in one tick. */
const burst = fc.oneof(
  { weight: 4, arbitrary: fc.uniqueArray(step, { minLength: 3, selector: ({ lock }) => lock }) },
  fc.array(step, { minLength: 3 }),
)

describeServers('batches of mutex calls', (name) => {
  it('have the same results as the memory engine applying them in order', {
    timeout: 60_000 + RUNS * 2000,
  }, async () => {
    await using server = await startServer({ server: name })
    await loadScripts(server)
    const engine = await connectRedis(server.url, { commandTimeoutMs: 30_000 })
    onTestFinished(() => engine.close())
    await enableBatching(await subscribed(engine))

    const property = fc.property(fc.array(burst, { minLength: 4 }), async (bursts) => {
      const names = Array.from({ length: LOCKS }, freshName)
      const reference = new Reference()
      /** Per lock, the engine's fencing token for each one of the reference. */
      const fences = names.map(() => new Map<number, number>())

      async function compare({ lock, action }: Step): Promise<void> {
        const actors = reference.actors.filter((actor) => actor.lock === lock)
        const holder = reference.inspect(lock) === null ? undefined : actors.find((a) => !a.left)
        const former = action === 'release again' ? actors.find((a) => a.left) : undefined
        const leaving = action === 'toggle' ? holder : former
        if (leaving !== undefined) {
          const existed = reference.release(leaving, false)
          return expect(await engine.release(leaving.entry)).toBe(existed)
        }
        const actor = (action === 'retry' && holder) || createActor(lock)
        const wait = action !== 'try'
        const expected = reference.acquire(actor, wait, undefined)
        const status = await engine.acquire({ ...actor.entry, wait })
        if (!('state' in expected)) throw new Error('all locks are mutexes')
        expect(status.state).toBe(expected.state)
        if (expected.state !== 'held' || status.state !== 'held') return
        expect(status.fence).toBe(fences[lock]?.get(expected.fence) ?? status.fence)
        fences[lock]?.set(expected.fence, status.fence)
      }

      function createActor(lock: number): Actor {
        const entry = queueEntry(names[lock] as string)
        const number = reference.actors.length
        const actor = {
          number,
          process: 0,
          lock,
          entry,
          tickets: undefined,
          pushed: undefined,
          left: false,
        }
        reference.actors.push(actor)
        return actor
      }

      for (const steps of bursts) {
        await endContention(engine)
        await Promise.all(steps.map(compare))
        for (const [lock, lockName] of names.entries()) {
          const state = await engine.inspect(lockName)
          expect(state && snapshotOf(state)).toEqual(reference.inspect(lock))
        }
      }
      for (const pairs of fences) {
        const inOrder = [...pairs].sort(([a], [b]) => a - b).map(([, fence]) => fence)
        expect(inOrder).toEqual([...new Set(inOrder)].sort((a, b) => a - b))
      }
      await Promise.all(reference.actors.map(({ entry }) => engine.release(entry)))
    })
    await fc.assert(property, { numRuns: RUNS, seed: seed(import.meta.url) })
  })
})
