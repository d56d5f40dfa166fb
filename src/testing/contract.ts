import { strict as assert } from 'node:assert'
import type { Guarantees } from '../core/contract/engine.ts'
import { capacities } from './contract/capacities.ts'
import { capacity, exclusion, readersAndWriters } from './contract/exclusion.ts'
import { expiry, ownLives } from './contract/expiry.ts'
import { fencing, raising, sharedFences } from './contract/fencing.ts'
import { force, forcedShares } from './contract/force.ts'
import { handoff, vanished } from './contract/handoff.ts'
import { inspection, listing, shares } from './contract/inspection.ts'
import { fairReaders, order, weights } from './contract/order.ts'
import { repeatedPermits, repetition } from './contract/repetition.ts'
import { shape } from './contract/shape.ts'
import {
  EXCLUSIVE,
  missing,
  SHORT_MS,
  type Suite,
  type TestContext,
  type TestRunner,
  type World,
} from './contract/world.ts'
import { type Timing, withTimeWindows } from './time-window.ts'

/** An engine, and how to test it. */
export interface ContractOptions extends TestRunner {
  /** Name of the engine, for titles. */
  readonly name: string
  /** Starts engines on a store. Tests use names of their own, so that the store may be shared. */
  readonly start: () => Promise<World>
  /**
   * The engine's `guarantees`. If given, properties that do not apply to the engine are left out
   * instead of being reported as skipped, and one more test checks that the engine declares these.
   */
  readonly guarantees?: Guarantees
}

/**
 * Declares the tests that every engine must pass: what `Engine` guarantees, property by property.
 * Pass `describe` and `it` from Vitest or `node:test`.
 *
 * A property is skipped only if it needs a guarantee that the engine does not declare, or a lost
 * reply that the world cannot produce. Do not enable the test runner's retries: a property that
 * races a short TTL repeats itself if the machine was too slow (see `withTimeWindows`).
 */
export function engineContract(options: ContractOptions): void {
  const { describe, it, name, start, guarantees: declared } = options
  let guarantees = declared
  // Collected first, because test runners reject a group without tests.
  let pending: (() => unknown)[] = []
  const suite: Suite = {
    describe(title, body) {
      const outer = pending
      const inner: typeof pending = []
      pending = inner
      body()
      pending = outer
      if (inner.length > 0) outer.push(() => describe(title, () => declareAll(inner)))
    },
    property(title, needs, body) {
      if (declared !== undefined && missing(needs, declared) !== undefined) return
      const test = async (context: TestContext): Promise<void> => {
        let world: World
        const attempt = async ({ scale, openWindow }: Timing): Promise<void> => {
          world = await start()
          try {
            guarantees ??= (await world.engine()).guarantees
            let lacks = missing(needs, guarantees)
            if (needs.loseReply && world.loseReply === undefined) lacks ??= 'a way to lose replies'
            if (lacks === undefined) await body(world, { shortMs: SHORT_MS * scale, openWindow })
            else context.skip(`${name} lacks ${lacks}`)
          } finally {
            await world.stop()
          }
        }
        await withTimeWindows(attempt, { now: () => world.clock.now() })
      }
      pending.push(() => it(title, test))
    },
  }
  suite.describe(`contract of ${name}`, () => {
    if (declared !== undefined) {
      suite.property('declares the guarantees that it is tested for', {}, async (world) => {
        assert.deepEqual((await world.engine()).guarantees, declared)
      })
    }
    for (const form of EXCLUSIVE) {
      const brief = [exclusion, order, handoff, fencing, raising, repetition, force, inspection]
      // These wait for leases to end, and an election is a mutex by another name.
      const long = form.shape.kind === 'election' ? [] : [expiry, vanished]
      for (const group of [...brief, ...long]) group(suite, form)
    }
    for (const group of [
      capacity,
      readersAndWriters,
      weights,
      fairReaders,
      ownLives,
      sharedFences,
      forcedShares,
      repeatedPermits,
      shares,
      listing,
      shape,
      capacities,
    ]) {
      group(suite)
    }
  })
  declareAll(pending)
}

function declareAll(declarations: readonly (() => unknown)[]): void {
  for (const declare of declarations) declare()
}
