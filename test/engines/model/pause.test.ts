import { describe, expect, it } from 'vitest'
import { exploreLeases } from './leases-explore.ts'
import { type PauseConfig, PauseMachine, type PauseRule } from './pause.ts'

const FAULTS = Number(process.env['HOLDFAST_PAUSE_FAULTS'] ?? 1)

const short: PauseConfig = {
  spans: [1, 2],
  events: ['promotion', 'empty restart', 'switchover'],
  faults: FAULTS,
}
const long: PauseConfig = { ...short, spans: [1, 3] }
const mixed: PauseConfig = { ...short, unprotected: 0, faults: 1 }

describe('the recovery pause, explored exhaustively', () => {
  it.each(Object.entries({ short, long, mixed }))(
    'is safe and live with %s leases',
    (name, config) => {
      const { states, found } = exploreLeases(new PauseMachine(config))
      console.log(`${name}: ${states} states`)
      expect(found).toBeUndefined()
      expect(states).toBeGreaterThan(500)
    },
  )

  const rules: readonly (readonly [PauseRule, PauseConfig, 'overlap' | 'refused'])[] = [
    ['scripts check the replication ID', short, 'overlap'],
    ['a new replication ID starts a pause', short, 'overlap'],
    ['an empty server pauses', short, 'overlap'],
    ['a long lease is replicated before the holder relies on it', long, 'overlap'],
    ['a long lease is reclaimed within the pause', long, 'overlap'],
    ['a lost lease can be reclaimed', short, 'refused'],
    ['a reclaim yields to newer grants', mixed, 'refused'],
    ['a switchover keeps an earlier pause', { ...short, faults: 2 }, 'overlap'],
  ]
  it.each(rules)('fails without the rule: %s', (without, config, flaw) => {
    expect(exploreLeases(new PauseMachine({ ...config, without })).found?.flaw).toBe(flaw)
  })
})
