// @module-tag redis
// @module-tag linux
import { expect, it } from 'vitest'
import { seed } from '../../support/until.ts'
import type { GroundSpec } from './ground.ts'
import { run } from './laboratory.ts'
import { line } from './report.ts'
import { switchScenario } from './switch-scenario.ts'

/** The same run each time: which client meets which kind of lock is chosen by HOLDFAST_SEED. */
const chosen = process.env['HOLDFAST_SEED'] === undefined ? 0 : seed(import.meta.url)

interface Switches {
  readonly what: string
  readonly on: GroundSpec['on']
  readonly kinds: readonly string[]
  readonly callsPerSecond: number
}

const switches: readonly Switches[] = [
  {
    what: 'two servers',
    on: 'address',
    kinds: ['switch-failover', 'switch-replicaof', 'switch-late', 'switch-gone', 'switch-apart'],
    callsPerSecond: 300,
  },
  {
    what: 'a Cluster',
    on: 'cluster address',
    kinds: ['switch-cluster', 'switch-late', 'switch-gone'],
    callsPerSecond: 20,
  },
]

it.concurrent.each(switches)(
  'the address of $what moves and costs no lock, no lease and no place',
  async ({ what, on, kinds, callsPerSecond }) => {
    const options = { callsPerSecond, shift: chosen % 30, more: { gapMs: 500 } }
    const scenario = switchScenario(what, on, kinds, options)
    const outcome = await run(scenario, { seed: chosen, strikes: 1, forMs: 60_000 })
    console.log(line(outcome))
    expect(outcome.violations).toEqual([])
    expect(outcome.figures.strikes).toBe(kinds.length)
  },
  120_000,
)
