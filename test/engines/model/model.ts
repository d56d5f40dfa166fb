import * as fc from 'fast-check'
import type { ContractEnvironment } from 'holdfast/testing'
import type { Kind } from '../../../src/core/contract/engine.ts'
import { seed as chooseSeed } from '../../support/random.ts'
import { releaseAll } from './calls.ts'
import { histories } from './commands.ts'
import { Reference } from './reference.ts'
import { System } from './system.ts'

/** An engine, and how much of it to compare. */
export interface ModelOptions {
  /** Name of the engine, for messages. */
  readonly name: string
  readonly start: () => Promise<ContractEnvironment>
  /** Kinds of lock in the histories. */
  readonly kinds: readonly Kind[]
  /** How many histories. */
  readonly runs: number
  /** The test file, for the command that reproduces a run. */
  readonly file: string
  /**
   * The shorter of the two TTLs that entries use. A history that takes more than half of it between
   * two pauses is not compared further, so that a slow machine never fails a test. Default: 300.
   */
  readonly shortMs?: number
  /** Whether to include concurrent calls of one process, which must run in call order. */
  readonly concurrent?: boolean
}

/** The result of a comparison. */
export interface ModelReport {
  readonly seed: number
  readonly steps: number
  /** Histories that could not be compared to their end because the machine was too slow. */
  readonly inconclusive: number
}

/**
 * Runs random histories on an engine and on the memory engine's queue, and compares every result.
 * Throws with the shortest history that it can find on which the two differ.
 */
export async function engineModel(options: ModelOptions): Promise<ModelReport> {
  const { name, start, kinds, runs, file, shortMs = 300, concurrent } = options
  console.log(`model of ${name}`)
  const seed = chooseSeed(file)
  let steps = 0
  let inconclusive = 0
  const property = fc.property(histories(kinds, shortMs, concurrent), async (commands) => {
    const world = await start()
    try {
      const system = await System.start(world, shortMs)
      const reference = new Reference()
      await fc.asyncModelRun(() => ({ model: reference, real: system }), commands)
      steps += system.steps
      if (system.inconclusive) inconclusive++
      await releaseAll(reference, system)
    } catch (error) {
      // Leftover state after a failure is not a separate finding.
      await world.stop().catch(() => undefined)
      throw error
    }
    await world.stop()
  })
  await fc.assert(property, { seed, numRuns: runs, endOnFailure: false })
  return { seed, steps, inconclusive }
}
