import * as fc from 'fast-check'
import { postgres } from 'holdfast/postgres'
import { expect, it, onTestFinished } from 'vitest'
import { ALL, type Shape } from '../../../src/core/contract/engine.ts'
import { ShapeError } from '../../../src/core/contract/errors.ts'
import { freshName, queueEntry } from '../../../src/testing/contract/steps.ts'
import { seed } from '../../support/random.ts'
import { startPostgres } from '../../support/servers/postgres.ts'
import { openClient } from '../postgres/databases.ts'
import { interceptedPool } from '../postgres/intercepted-pool.ts'
import { type Actor, Reference, snapshotOf } from './reference.ts'

const RUNS = Number(process.env['HOLDFAST_MODEL_RUNS'] ?? 60)
const LOCKS = 6
const HOUR_MS = 3_600_000

const SHAPES: readonly Shape[] = [
  { kind: 'mutex', capacity: 1 },
  { kind: 'mutex', capacity: 1 },
  { kind: 'election', capacity: 1 },
  { kind: 'semaphore', capacity: 3 },
  { kind: 'read-write', capacity: ALL },
  { kind: 'mutex', capacity: 1 },
]

const rarely = fc.nat(7).map((value) => value === 0)

const step = fc.record({
  action: fc.constantFrom('acquire', 'acquire', 'retry', 'release', 'release'),
  lock: fc.nat(LOCKS - 1),
  /** Selects an earlier entry to retry or release. */
  pick: fc.nat(),
  wait: fc.boolean(),
  isHeavy: fc.boolean(),
  force: rarely,
  hasOtherShape: rarely,
  isLong: rarely,
  hasMinHold: rarely,
})

type Step = typeof step extends fc.Arbitrary<infer T> ? T : never

/** The calls of a burst start in one tick, while another transaction has locked one lock's row. */
const history = fc.array(
  fc.record({
    steps: fc.array(step, { minLength: 1, maxLength: 90, size: 'max' }),
    contended: fc.option(fc.nat(LOCKS - 1), { freq: 2 }),
  }),
  { minLength: 1, maxLength: 4 },
)

function createActor(number: number, name: string, given: Step): Actor {
  const shape = SHAPES[(given.lock + Number(given.hasOtherShape)) % LOCKS] as Shape
  // Nothing expires during a history. Above one minute, a lease is recorded by name.
  const ttlMs = given.isLong ? HOUR_MS : 60_000
  const entry = queueEntry(name, {
    shape,
    permits: given.isHeavy ? shape.capacity : 1,
    ttlMs,
    grantTtlMs: ttlMs,
    minHoldMs: given.hasMinHold ? HOUR_MS : 0,
  })
  const { lock } = given
  return { number, process: 0, lock, entry, tickets: undefined, pushed: undefined, left: false }
}

it('gives concurrent calls the same results as the memory engine applying them in order', {
  tags: ['postgresql'],
  timeout: 60_000 + RUNS * 2000,
}, async () => {
  const server = await startPostgres()
  onTestFinished(async () => await server[Symbol.asyncDispose]())
  const rival = await openClient(server.url)
  let batches = 0
  let onWaiting = (): void => undefined
  const pool = interceptedPool(server.url, (text, send) => {
    if (text.includes('batch_1(E')) batches += 1
    if (/(acquire|release)_1\(E|batch_1\(E'wait/.test(text)) onWaiting()
    return send()
  })
  const engine = postgres(pool, { commandTimeoutMs: 30_000, direct: false })
  onTestFinished(() => engine.close())
  await engine.whenConnected?.()

  const property = fc.property(history, async (bursts) => {
    const names = Array.from({ length: LOCKS }, freshName)
    const reference = new Reference()
    /** Per lock, the engine's fencing token for each one of the reference. */
    const fences = names.map(() => new Map<number, number>())

    async function compare(given: Step): Promise<void> {
      const { actors } = reference
      const earlier = given.action === 'acquire' ? undefined : actors[given.pick % actors.length]
      if (earlier !== undefined && given.action === 'release') {
        const existed = reference.release(earlier, given.force)
        return expect(await engine.release(earlier.entry, { force: given.force })).toBe(existed)
      }
      const isRetry = earlier !== undefined && !earlier.left
      const actor = isRetry ? earlier : createActor(actors.length, names[given.lock] ?? '', given)
      if (!isRetry) actors.push(actor)
      const expected = reference.acquire(actor, given.wait, undefined)
      const reply = engine.acquire({ ...actor.entry, wait: given.wait })
      if (!('state' in expected)) return await expect(reply).rejects.toThrow(ShapeError)
      const status = await reply
      expect(status.state).toBe(expected.state)
      if (expected.state === 'waiting') expect(status).toMatchObject({ ahead: expected.ahead })
      if (expected.state !== 'held' || status.state !== 'held') return
      expect(status.fence).toBe(fences[actor.lock]?.get(expected.fence) ?? status.fence)
      fences[actor.lock]?.set(expected.fence, status.fence)
    }

    for (const { steps, contended } of bursts) {
      await rival.query('BEGIN')
      await rival.query('SELECT 1 FROM holdfast.lock WHERE name = $1 FOR UPDATE', [
        names[contended ?? LOCKS],
      ])
      const waiting = new Promise<void>((resolve) => {
        onWaiting = resolve
      })
      const calls = steps.map(compare)
      const settled = Promise.allSettled(calls)
      await Promise.race([settled, waiting])
      await rival.query('COMMIT')
      await settled
      await Promise.all(calls)
      for (const [lock, name] of names.entries()) {
        const state = await engine.inspect(name)
        expect(state && snapshotOf(state)).toEqual(reference.inspect(lock))
      }
    }
    for (const pairs of fences) {
      const inOrder = [...pairs].sort(([a], [b]) => a - b).map(([, fence]) => fence)
      expect(inOrder).toEqual([...new Set(inOrder)].sort((a, b) => a - b))
    }
    await Promise.all(reference.actors.map(({ entry }) => engine.release(entry, { force: true })))
  })
  await fc.assert(property, { numRuns: RUNS, seed: seed(import.meta.url) })
  expect(batches).toBeGreaterThan(RUNS)
})
