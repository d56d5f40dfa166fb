import { describe, expect, it } from 'vitest'
import { exploreLeases } from './leases-explore.ts'
import { type PauseConfig, type PauseEvent, PauseMachine, type PauseRule } from './pause.ts'

const EVENTS: readonly PauseEvent[] = ['promotion', 'switch', 'restart', 'loss of all']
const FAULTS = Number(process.env['HOLDFAST_PAUSE_FAULTS'] ?? 1)

describe('the pause after a server may have lost leases, explored to the end', () => {
  it('keeps every lease its own, and everybody gets a turn', { timeout: 1_200_000 }, () => {
    const config = {
      lives: FAULTS > 1 ? [1, 1] : [1, 2],
      events: EVENTS,
      faults: FAULTS,
      crashes: 0,
    }
    const { states, found } = exploreLeases(new PauseMachine(config))
    console.log(`${FAULTS} faults: ${states} states`)
    expect(found).toBeUndefined()
    expect(states).toBeGreaterThan(100_000)
  })

  const forgets: PauseConfig = {
    lives: [1, 2],
    events: ['loss of all'],
    faults: 2,
    crashes: 0,
    forgets: true,
  }
  it('does so also where the record forgets lives that nobody tells again', () => {
    const { states, found } = exploreLeases(new PauseMachine(forgets))
    console.log(`a record that forgets: ${states} states`)
    expect(found).toBeUndefined()
    expect(states).toBeGreaterThan(10_000)
  })

  const promotion: PauseConfig = { lives: [1, 1], events: ['promotion'], faults: 1, crashes: 0 }
  const either: PauseConfig = { ...promotion, events: ['switch', 'promotion'], faults: 2 }
  const lossOfAll: PauseConfig = { ...promotion, events: ['loss of all'] }
  const three: PauseConfig = { ...promotion, lives: [1, 1, 1] }
  const rules: readonly (readonly [PauseRule, PauseConfig, 'overlap' | 'refused'])[] = [
    ['a new history pauses', promotion, 'overlap'],
    ['a pause lasts as long as the longest lease', { ...lossOfAll, lives: [1, 2] }, 'overlap'],
    ['a record that is gone pauses', lossOfAll, 'overlap'],
    ['a life is forgotten when all have told theirs again', forgets, 'overlap'],
    ['a process remembers a life that the record is about to forget', forgets, 'overlap'],
    ['the record stands before a grant', promotion, 'overlap'],
    ['who holds or waits keeps the record', promotion, 'overlap'],
    ['a release grants nobody in a pause', three, 'overlap'],
    ['who has not greeted releases nothing', three, 'overlap'],
    [
      'a pause is over when a greeting says so',
      { ...promotion, lives: [1, 2], faults: 2 },
      'overlap',
    ],
    ['only an unbroken connection proves', promotion, 'overlap'],
    ['a holder gets its lease back', promotion, 'refused'],
    ['an old connection greets again', either, 'refused'],
    ['a proof is for one history', either, 'refused'],
    ['a proof ends no earlier pause', either, 'refused'],
  ]
  it.each(rules)('fails without the rule: %s', { timeout: 120_000 }, (without, config, flaw) => {
    const mayLose = flaw === 'overlap'
    const { found } = exploreLeases(new PauseMachine({ ...config, without, mayLose }))
    expect(found?.flaw).toBe(flaw)
  })
})
