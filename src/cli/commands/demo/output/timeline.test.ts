import { describe, expect, it } from 'vitest'
import type { DemoEvent } from '../scene/protocol.ts'
import { SceneState } from '../scene/state.ts'
import { createTheme } from './theme.ts'
import { renderTimeline } from './timeline.ts'

const theme = createTheme({ stdout: process.stdout, stderr: process.stderr, env: { TERM: 'dumb' } })

/** The worker rows that result from these events. */
function rowsOf(names: string[], ...events: [string, number, object][]): SceneState['workers'] {
  const state = new SceneState(names.length)
  for (const [process, atMs, what] of events) {
    state.record({ process, pid: 1, atMs, ...what } as DemoEvent)
  }
  return state.workers
}

const tries = { type: 'tries' }
const releases = { type: 'releases' }
const acquires = { type: 'acquires', value: 'v', fence: 1 }

describe('timeline', () => {
  it('shows when each process held the lock, in grant order', () => {
    const rows = rowsOf(
      ['P1', 'P2'],
      ['P1', 0, tries],
      ['P2', 0, tries],
      ['P2', 0, acquires],
      ['P2', 500, releases],
      ['P1', 500, acquires],
      ['P1', 1000, releases],
    )
    expect(renderTimeline(rows, 62, theme)).toEqual([
      '  P2  ####################                      0 to 500 ms',
      '  P1  ....................####################  500 to 1000 ms',
      '      +-------+-------+-------+-------+-------',
      '      0       200     400     600     800 ms',
    ])
  })

  it('shows a killed holder and how long its lease remained', () => {
    const rows = rowsOf(
      ['P1', 'P2'],
      ['P1', 0, tries],
      ['P1', 0, acquires],
      ['P2', 0, tries],
      ['P1', 200, { type: 'killed', signal: 'SIGKILL', planned: true }],
      ['P2', 600, acquires],
      ['P2', 1000, releases],
    )
    expect(renderTimeline(rows, 46, theme).slice(0, 2)).toEqual([
      '  P1  #######x----------------',
      '  P2  ........................################',
    ])
  })

  it('marks processes that were refused', () => {
    const rows = rowsOf(
      ['P1', 'P2', 'P3'],
      ['P1', 0, tries],
      ['P1', 0, acquires],
      ['P2', 100, tries],
      ['P2', 300, { type: 'refused', holder: undefined }],
      ['P1', 1000, releases],
    )
    expect(renderTimeline(rows, 46, theme).slice(0, 3)).toEqual([
      '  P1  ########################################',
      '  P2      ........x',
      '  P3                                         x',
    ])
  })

  it('draws at least one column for a very short hold', () => {
    const rows = rowsOf(
      ['P1', 'P2'],
      ['P1', 0, tries],
      ['P1', 0, acquires],
      ['P1', 1, releases],
      ['P2', 2, acquires],
      ['P2', 10_000, releases],
    )
    expect(renderTimeline(rows, 40, theme)[0]).toBe('  P1  #')
  })

  it('never exceeds the given width', () => {
    const names = Array.from({ length: 50 }, (_, index) => `P${index + 1}`)
    const rows = rowsOf(
      names,
      ...names.flatMap((name, index): [string, number, object][] => [
        [name, 0, tries],
        [name, index * 1234.5, acquires],
        [name, (index + 1) * 1234.5, releases],
      ]),
    )
    for (let width = 24; width < 200; width++) {
      const longest = Math.max(...renderTimeline(rows, width, theme).map((line) => line.length))
      expect(longest).toBeLessThanOrEqual(width)
    }
  })

  it('never draws two consecutive holders in the same column', () => {
    const names = Array.from({ length: 7 }, (_, index) => `P${index + 1}`)
    const rows = rowsOf(
      names,
      ...names.flatMap((name, index): [string, number, object][] => [
        [name, index * 33.3, acquires],
        [name, (index + 1) * 33.3 - 0.1, releases],
      ]),
    )
    for (const width of [24, 37, 59, 80, 121]) {
      const drawn = renderTimeline(rows, width, theme).slice(0, 7)
      for (let column = 6; column < width; column++) {
        const holders = drawn.filter((line) => line[column] === '#').length
        expect(holders).toBeLessThanOrEqual(1)
      }
    }
  })
})
