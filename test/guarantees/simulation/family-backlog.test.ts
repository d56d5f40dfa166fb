/** Random histories of `scheduleEach`: edits, joining replicas and data loss during a long backlog. */
import { describe, expect, it } from 'vitest'
import { seed as chooseSeed } from '../../support/random.ts'
import { checkBacklog } from '../backlog/check.ts'
import { missingSituations } from '../backlog/figures.ts'
import { play } from '../backlog/play.ts'
import { explain, summarize } from '../backlog/report.ts'
import { drawScript, type Scenario } from '../backlog/script.ts'
import { Random } from '../chaos/random.ts'
import { simulatedWorld } from './backlog-world.ts'

const SEED = chooseSeed(import.meta.url)
const HISTORIES = Number(process.env['HOLDFAST_ROW_HISTORIES'] ?? 1)

interface Case extends Partial<Scenario> {
  readonly pauses?: boolean
  /** Rare histories, which every run includes. */
  readonly seeds?: readonly number[]
}

const CASES: Record<string, Case> = {
  'no data loss': {},
  // With this seed, a row is deleted after its run, and only an older copy of its record is restored.
  'an empty restart': { loss: 'empty', pauses: false, seeds: [20_013] },
  'a recovery pause': { loss: 'empty', pauses: true },
  'a node drain': { loss: 'drain' },
  'a stale failover': { loss: 'stale' },
  'spare slots and a slow list': { hasSpareSlots: true, listMs: 25_000 },
}

describe.each(Object.entries(CASES))('a backlog with %s', (_, { pauses, seeds = [], ...fixed }) => {
  it.each([...seeds, ...Array.from({ length: HISTORIES }, (_, index) => SEED + index)])(
    'keeps every invariant with seed %i',
    async (seed) => {
      const random = new Random(seed)
      const ttlMs = random.pick([10_000, 30_000, 60_000])
      const listMs = random.pick([20, 200, 2000])
      const scenario: Scenario = { unitMs: 10_000, loss: 'none', ttlMs, listMs, ...fixed }
      const world = simulatedWorld(seed, (pauses ?? random.chance(0.5)) ? ttlMs : 0)
      const history = await play(world, drawScript(random, scenario, world.now()))
      console.log(summarize(history))
      const violations = checkBacklog(history)
      expect(violations.length, explain(history, violations)).toBe(0)
      expect(missingSituations(history, scenario)).toEqual([])
    },
  )
})
