import { strict as assert } from 'node:assert'
import { queueEntry } from 'holdfast/testing'
import { sleep } from '../../../src/core/contract/clock.ts'
import type { Shape } from '../../../src/core/contract/engine.ts'
import { EngineError, ShapeError } from '../../../src/core/contract/errors.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { type Actor, type Reference, snapshotOf } from './reference.ts'
import type { System } from './system.ts'

/** How a call is delivered: once, twice in a row, or retried after a lost reply. */
export type Delivery = 'once' | 'twice' | 'lost'

/** Acquires on the reference and the engine, and compares the results. */
export async function acquire(
  reference: Reference,
  system: System,
  actor: Actor,
  how: { readonly wait: boolean; readonly ticket: boolean; readonly delivery: Delivery },
): Promise<void> {
  const { wait } = how
  const tickets = how.ticket ? actor.tickets : undefined
  const claim = {
    ...system.entryOf(actor),
    wait,
    ...(tickets === undefined ? {} : { ticket: tickets.real }),
  }
  const [expected, status] = await deliver(
    system,
    actor,
    how.delivery,
    () => reference.acquire(actor, wait, tickets?.reference),
    () => system.engineOf(actor).acquire(claim).catch(asMismatch),
  )
  if ('kind' in expected || 'kind' in status) {
    const kinds = [expected, status].map((each) => ('kind' in each ? each.kind : each.state))
    if (!system.inconclusive) assert.equal(kinds[1], kinds[0], 'the kind that was found')
  } else {
    system.compare(actor, expected, status)
  }
}

/** Renews on both sides, in one call from the first actor's process, and compares. */
export async function renew(
  reference: Reference,
  system: System,
  actors: readonly Actor[],
  delivery: Delivery,
): Promise<void> {
  const first = actors[0] as Actor
  const [expected, statuses] = await deliver(
    system,
    first,
    delivery,
    () => actors.map((actor) => reference.renew(actor)),
    () => system.engineOf(first).renew(actors.map((actor) => system.entryOf(actor))),
  )
  assert.equal(statuses.length, actors.length)
  for (const [index, actor] of actors.entries()) {
    const status = statuses[index]
    const expectedStatus = expected[index]
    if (status === undefined || expectedStatus === undefined) continue
    if (status.state === 'unknown') throw status.error
    system.compare(actor, expectedStatus, status)
  }
}

/** Releases on both sides, and compares. */
export async function release(
  reference: Reference,
  system: System,
  actor: Actor,
  how: { readonly delivery: Delivery; readonly force: boolean },
): Promise<void> {
  const { delivery, force } = how
  const [expected, released] = await deliver(
    system,
    actor,
    delivery,
    () => reference.release(actor, force),
    () => system.engineOf(actor).release(system.entryOf(actor), { force }),
  )
  if (!system.inconclusive) assert.equal(released, expected, `actor ${actor.number} was there`)
}

/** Releases every entry on the engine under test, which must then be empty. */
export async function releaseAll(reference: Reference, system: System): Promise<void> {
  for (const actor of reference.actors) {
    await withRetries(() => system.engineOf(actor).release(system.entryOf(actor), { force: true }))
  }
  for (const lock of new Set(reference.actors.map((actor) => actor.lock))) {
    const state = await withRetries(
      async () => await system.engines[0]?.inspect(system.nameOf(lock)),
    )
    assert.equal(state, null, `lock ${lock} is not empty after all releases`)
  }
}

/** Inspects a lock on both sides, and compares. */
export async function inspect(reference: Reference, system: System, lock: number): Promise<void> {
  const expected = reference.inspect(lock)
  // An inspect need not grant a freed lock, but the release of an unknown entry does.
  if (expected !== null) {
    await system.engines[0]?.release(queueEntry(system.nameOf(lock), { shape: expected.shape }))
  }
  const state = await system.engines[0]?.inspect(system.nameOf(lock))
  const taken = state?.holders.reduce((sum, { permits }) => sum + permits, 0) ?? 0
  assert.ok(taken <= (state?.capacity ?? 0), `lock ${lock} is held beyond its capacity`)
  if (system.inconclusive) return
  if (expected === null || !state) {
    // If only cooldowns are left, an engine may report the lock as free.
    const seen = state ? snapshotOf(state) : null
    const anybody = [expected, seen].some((each) => each && each.holders.length + each.waiting > 0)
    assert.equal(anybody, false, `lock ${lock} differs from the reference`)
    return
  }
  assert.deepEqual(snapshotOf(state), expected, `lock ${lock} differs from the reference`)
}

/** Makes a call on both sides as `delivery` specifies, and returns the last replies. */
async function deliver<E, A>(
  system: System,
  actor: Actor,
  delivery: Delivery,
  expect: () => E,
  call: () => Promise<A>,
): Promise<[E, A]> {
  system.steps++
  if (delivery === 'once') return [expect(), await call()]
  expect()
  if (delivery === 'lost') await system.loseReply(actor)
  try {
    await call()
  } catch (error) {
    if (!(delivery === 'lost' && error instanceof EngineError)) throw error
  }
  return [expect(), await withRetries(call)]
}

/** Retries a call while the engine reconnects, as the core does. */
async function withRetries<A>(call: () => Promise<A>): Promise<A> {
  for (let tries = 1; ; tries++) {
    try {
      return await call()
    } catch (error) {
      if (!(error instanceof EngineError) || !error.transient || tries === 20) throw error
      await sleep(systemClock, 5 * tries)
    }
  }
}

function asMismatch(error: unknown): Shape {
  if (error instanceof ShapeError && error.found !== null) return error.found
  throw error
}
