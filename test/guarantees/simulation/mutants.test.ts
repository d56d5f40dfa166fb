// @module-tag full
import { describe, expect, it } from 'vitest'
import { CHECKS } from './checks.ts'
import { MUTANTS } from './mutants.ts'
import { SCENARIOS } from './scenarios.ts'
import { play } from './simulation.ts'

/** The seeds are fixed, and each mutant is known to be caught within this many. */
const MAX_SEEDS = 20

describe('the simulation', () => {
  it.each(MUTANTS)('catches an engine that $wrong, with the check $check', async (mutant) => {
    const scenario = SCENARIOS.find(({ title }) => title === mutant.scenario)!
    let seed = 1
    for (; seed <= MAX_SEEDS; seed++) {
      const { violations } = await play(scenario, seed, mutant.mutation)
      if (violations.some(({ check }) => check === mutant.check)) break
    }
    console.log(`${mutant.wrong}: noticed in history ${seed}`)
    expect(seed).toBeLessThanOrEqual(MAX_SEEDS)
  })

  it('has at least one faulty engine for every check', () => {
    const covered = new Set(MUTANTS.map(({ check }) => check))
    expect(CHECKS.filter((check) => !covered.has(check))).toEqual([])
  })
})
