import { strict as assert } from 'node:assert'
import type { Guarantees } from '../core/contract/engine.ts'
import { capacities } from './contract/capacities.ts'
import { capacity, exclusion, readersAndWriters } from './contract/exclusion.ts'
import { expiry, independentExpiry } from './contract/expiry.ts'
import { faults } from './contract/faults.ts'
import { fencing, raising, sharedFences } from './contract/fencing.ts'
import { force, forcedPermits } from './contract/force.ts'
import { deadWaiters, handoff } from './contract/handoff.ts'
import { idempotency, retriedPermits } from './contract/idempotency.ts'
import { inspection, listing, semaphoreHolders } from './contract/inspection.ts'
import { fairReaders, order, weights } from './contract/order.ts'
import { ownedLocks } from './contract/owned.ts'
import { records } from './contract/records.ts'
import { shape } from './contract/shape.ts'
import { EXCLUSIVE_LOCKS, SHORT_MS } from './contract/steps.ts'
import {
  type ContractEnvironment,
  type FaultHook,
  missingGuarantee,
  type Suite,
  type TestContext,
  type TestRunner,
} from './contract/suite.ts'
import { type Timing, withTimeWindows } from './time/time-window.ts'

/** Options for `engineContract`. */
export interface ContractOptions extends TestRunner {
  /** The engine's name in test titles. */
  readonly name: string
  /** Starts the environment of one test. Lock names are unique, so tests may share a store. */
  readonly start: () => Promise<ContractEnvironment>
  /**
   * The engine's `guarantees`. If given, properties that do not apply to the engine are left out
   * instead of being reported as skipped, and one more test checks that the engine declares these.
   */
  readonly guarantees?: Guarantees
  /** Set this if the engine has `records`, to add their tests. */
  readonly records?: boolean
  /**
   * The fault hooks that the environment has, to add their tests. A listed hook that is missing
   * fails them. Default: none.
   *
   * - `freezingEngine`: a holder keeps its lease wherever another client freezes.
   * - `distantEngine`: busy callers nearby cost a distant one neither its lease nor its turn.
   * - `isolatePrimary`: after a failover, no lease of the old primary overlaps with a new one, and
   *   fencing tokens do not fall.
   */
  readonly faults?: readonly FaultHook[]
}

/**
 * Declares the tests that every `Engine` must pass.
 *
 * A property is skipped only if it needs a guarantee that the engine does not declare, or a lost
 * reply that the environment cannot produce. Do not enable the test runner's retries: a property
 * that races a short TTL repeats itself if the machine was too slow (see `withTimeWindows`).
 *
 * @example
 * ```ts
 * import { describe, it } from 'node:test'
 *
 * engineContract({ name: 'mysql', describe, it, start: startMysqlEnvironment })
 * ```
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
      if (declared !== undefined && missingGuarantee(needs, declared) !== undefined) return
      if (needs.records && options.records !== true) return
      if (needs.fault !== undefined && !options.faults?.includes(needs.fault)) return
      const test = async (context: TestContext): Promise<void> => {
        let env: ContractEnvironment
        const attempt = async ({ scale, openWindow }: Timing): Promise<void> => {
          env = await start()
          try {
            guarantees ??= (await env.engine()).guarantees
            let lacks = missingGuarantee(needs, guarantees)
            if (needs.loseReply && env.loseReply === undefined) lacks ??= 'a way to lose replies'
            if (lacks === undefined) await body(env, { shortMs: SHORT_MS * scale, openWindow })
            else context.skip(`${name} lacks ${lacks}`)
          } finally {
            await env.stop()
          }
        }
        await withTimeWindows(attempt, { now: () => env.clock.now() })
      }
      pending.push(() => it(title, test))
    },
  }
  suite.describe(`contract of ${name}`, () => {
    if (declared !== undefined) {
      suite.property('declares the guarantees that it is tested for', {}, async (env) => {
        assert.deepEqual((await env.engine()).guarantees, declared)
      })
    }
    for (const lock of EXCLUSIVE_LOCKS) {
      const brief = [exclusion, order, handoff, fencing, raising, idempotency, force, inspection]
      // These are slow, and an election is stored like a semaphore of one.
      const long = lock.shape.kind === 'election' ? [] : [expiry, deadWaiters]
      for (const group of [...brief, ...long]) group(suite, lock)
    }
    for (const group of [
      capacity,
      readersAndWriters,
      weights,
      fairReaders,
      independentExpiry,
      sharedFences,
      forcedPermits,
      retriedPermits,
      semaphoreHolders,
      listing,
      ownedLocks,
      shape,
      capacities,
      records,
      faults,
    ]) {
      group(suite)
    }
  })
  declareAll(pending)
}

function declareAll(declarations: readonly (() => unknown)[]): void {
  for (const declare of declarations) declare()
}
