import { describe, expect, it } from 'vitest'
import type { DemoEvent } from './protocol.ts'
import { SceneState } from './state.ts'

function record(state: SceneState, process: string, atMs: number, what: object): void {
  state.record({ process, pid: 1, atMs, ...what } as DemoEvent)
}

const phases = (state: SceneState): string[] => state.workers.map(({ phase }) => phase)

describe('SceneState', () => {
  it('tracks the phase of every worker', () => {
    const state = new SceneState(2)
    expect(phases(state)).toEqual(['starting', 'starting'])
    record(state, 'P1', 1, { type: 'tries' })
    record(state, 'P2', 2, { type: 'tries' })
    expect(phases(state)).toEqual(['trying', 'trying'])
    record(state, 'P2', 3, { type: 'acquires', value: 'v2', fence: 5 })
    record(state, 'P1', 4, { type: 'waits', ahead: 0, holder: 'v2' })
    record(state, 'P2', 5, { type: 'executes', progress: 0.5 })
    expect(phases(state)).toEqual(['waiting', 'running'])
    record(state, 'P2', 6, { type: 'completes' })
    record(state, 'P2', 7, { type: 'releases' })
    record(state, 'P2', 8, { type: 'released', confirmed: true })
    expect(phases(state)).toEqual(['waiting', 'done'])
    expect(state.intervals).toEqual([
      { process: 'P2', fence: 5, fromMs: 3, toMs: 7, ending: 'released' },
    ])
    expect(state.counts).toMatchObject({
      granted: 1,
      refused: 0,
      completed: 1,
      failed: 0,
      killed: 0,
    })
  })

  it('advances the queue positions when a waiter acquires the lock', () => {
    const state = new SceneState(3)
    for (const [name, ahead] of [
      ['P1', 2],
      ['P2', 0],
      ['P3', 1],
    ] as const) {
      record(state, name, 1, { type: 'waits', ahead, holder: undefined })
    }
    record(state, 'P2', 2, { type: 'acquires', value: 'v', fence: 1 })
    expect(state.workers.map(({ ahead }) => ahead)).toEqual([1, 0, 0])
  })

  it("resolves a holder's name until it releases the lock", () => {
    const state = new SceneState(2)
    expect(state.holderName('v1')).toBe(undefined)
    state.namesByIdentity.set('v1', 'P1')
    expect(state.holderName('v1')).toBe('P1')
    record(state, 'P1', 1, { type: 'acquires', value: 'v1', fence: 1 })
    expect(state.holderName('v1')).toBe('P1')
    record(state, 'P1', 2, { type: 'releases' })
    expect(state.holderName('v1')).toBe(undefined)
  })

  it.each([
    [{ type: 'killed', signal: 'SIGKILL', planned: true }, 'killed', 'killed', 0],
    [{ type: 'killed', signal: 'SIGKILL', planned: false }, 'killed', 'killed', 1],
    [{ type: 'loses', message: 'gone' }, 'failed', 'lost', 1],
  ])('ends the interval at %j', (what, phase, ending, failed) => {
    const state = new SceneState(1)
    record(state, 'P1', 1, { type: 'acquires', value: 'v', fence: 9 })
    record(state, 'P1', 4, what)
    record(state, 'P1', 6, { type: 'releases' })
    expect(phases(state)).toEqual([phase])
    expect(state.intervals).toEqual([{ process: 'P1', fence: 9, fromMs: 1, toMs: 4, ending }])
    expect(state.counts.failed).toBe(failed)
  })

  it('counts refusals, failures and rejected writes', () => {
    const state = new SceneState(2)
    record(state, 'P1', 1, { type: 'refused', holder: undefined })
    record(state, 'P2', 1, { type: 'fails', message: 'broken' })
    record(state, 'P2', 1, { type: 'writes', fence: 1, accepted: false, largest: 2, late: true })
    record(state, 'P2', 1, { type: 'writes', fence: 3, accepted: true, largest: 2, late: false })
    record(state, 'P2', 1, { type: 'succeeds', dead: 'P1', afterMs: 1 })
    record(state, 'P9', 1, { type: 'tries' })
    expect(state.counts).toMatchObject({ refused: 1, failed: 1, granted: 0 })
    expect(state.staleWritesRefused).toBe(1)
    expect(phases(state)).toEqual(['refused', 'failed'])
  })
})
