import ansi from 'ansi-escapes'
import { describe, expect, it } from 'vitest'
import type { CommandStreams } from '../../../terminal/streams.ts'
import type { Reporter } from '../scene/coordinator.ts'
import type { DemoEvent, Scene, SceneConfig } from '../scene/protocol.ts'
import { SceneState } from '../scene/state.ts'
import { summarize } from '../scene/summary.ts'
import { createJsonReporter } from './json-reporter.ts'
import { describeResult } from './messages.ts'
import { renderStatusPanel } from './status-panel.ts'
import { TextReporter } from './text-reporter.ts'
import { createTheme } from './theme.ts'

const ESC = '\u001b'
const ESCAPES = new RegExp(`${ESC}\\[[0-9;?]*[A-Za-z]`, 'g')

const config: SceneConfig = {
  scene: 'line',
  lock: 'demo:test',
  processes: 3,
  taskMs: 1000,
  ttlMs: 2000,
  timeoutMs: 5000,
  backend: { url: '', engine: 'redis', description: 'a server' },
}

const value = '0123456789abcdef0123456789abcdef'

const story: readonly [string, number, object][] = [
  ['P1', 1, { type: 'tries' }],
  ['P2', 2, { type: 'tries' }],
  ['P3', 2, { type: 'tries' }],
  ['P1', 10, { type: 'acquires', value, fence: 1 }],
  ['P2', 11, { type: 'waits', ahead: 0, holder: 'P1' }],
  ['P3', 12, { type: 'waits', ahead: 1, holder: 'P1' }],
  ['P1', 20, { type: 'executes', progress: 0 }],
  ['P1', 300, { type: 'executes', progress: 0.3 }],
  ['P1', 310, { type: 'executes', progress: 0.31 }],
  ['P1', 900, { type: 'executes', progress: 1 }],
  ['P1', 1000.1234567, { type: 'completes' }],
  ['P1', 1001, { type: 'releases' }],
  ['P1', 1002, { type: 'released', confirmed: true }],
  ['P2', 1003, { type: 'acquires', value: 'other', fence: 2 }],
  ['P2', 1100, { type: 'waits', ahead: 0, holder: undefined }],
  ['P2', 1203, { type: 'loses', message: 'gone' }],
  ['P3', 1300, { type: 'killed', signal: 'SIGKILL', planned: false }],
]

function play(reporter: Reporter, scene: Scene = 'line', interrupted = false): void {
  const state = new SceneState(config.processes)
  reporter.start({ ...config, scene })
  for (const [process, atMs, what] of story) {
    const event = { process, pid: 1, atMs, ...what } as DemoEvent
    state.record(event)
    reporter.update([event], state)
  }
  reporter.finish(summarize({ ...config, scene }, state, 1400, interrupted), state)
}

function capture(terminal = {}, env = {}): CommandStreams & { text(): string } {
  let text = ''
  const stdout = { ...terminal, write: (chunk: string) => (text += chunk) } as never
  return { stdout, stderr: stdout, env, text: () => text }
}

function lines(streams = capture(), scene: Scene = 'line', interrupted = false): string {
  play(new TextReporter(streams), scene, interrupted)
  return streams.text()
}

describe('the JSON reporter', () => {
  it('prints one object per line, with the summary last', () => {
    const streams = capture()
    play(createJsonReporter(streams.stdout))
    const events = streams
      .text()
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line) as { type: string; atMs: number })
    expect(events[0]).toMatchObject({ type: 'start', processes: 3, lock: 'demo:test' })
    expect(events.filter(({ type }) => type === 'executes')).toHaveLength(1)
    expect(events.find(({ type }) => type === 'completes')).toMatchObject({ atMs: 1000.123 })
    expect(events.at(-1)).toMatchObject({ type: 'summary', granted: 2, failed: 2, ok: false })
  })
})

describe('TextReporter without colours', () => {
  it('prints each event, with an occasional progress bar', () => {
    const text = lines()
    expect(text).toContain('Using a server.\n3 processes need the lock demo:test')
    expect(text).toContain(`0.010 s  P1  acquires the lock: value ${value}, fencing token 1\n`)
    expect(text.match(/runs the task/g)).toHaveLength(2)
    expect(text).toContain('runs the task ██████░░░░░░░░░░░░░░ 30%')
    expect(text).toContain('granted                 2 of 3')
    expect(text).toContain('✖ The demo did not finish as expected: 2 granted, 2 failed.')
    expect(text).not.toMatch(ESCAPES)
  })

  it("prints a waiter's position once, not on every change", () => {
    expect(lines().match(/P2 {2}waits/g)).toHaveLength(1)
  })

  it('fits a narrow terminal and uses only ASCII with TERM=dumb', () => {
    const text = lines(capture({ isTTY: true, columns: 40 }, { TERM: 'dumb' }), 'crash')
    expect(Math.max(...text.split('\n').map((line) => line.length))).toBeLessThanOrEqual(39)
    expect(text).toContain('store')
    expect(text).toMatch(/^[\x20-\x7e\n]*$/)
  })
})

describe('TextReporter on a colour terminal', () => {
  function screen(columns: number, rows: number, interrupted = false): string {
    return lines(capture({ isTTY: true, columns, rows }), 'line', interrupted)
  }

  it('redraws in place with colours, and restores the cursor', () => {
    const text = screen(80, 24)
    expect(text).toContain('\u001b[?25l')
    expect(text.lastIndexOf('\u001b[?25h')).toBeGreaterThan(text.lastIndexOf('\u001b[?25l'))
    // The rule, three workers and the line with the cursor.
    expect(text).toContain(ansi.eraseLines(5))
    expect(text).toContain(`${ESC}[36mP1`)
    expect(text).toContain('P3  killed')
  })

  it('prints no line that is wider than the terminal', () => {
    for (const columns of [40, 80, 200]) {
      const shown = screen(columns, 24)
        .replaceAll(ESCAPES, '')
        .split(/[\r\n]+/)
      expect(Math.max(...shown.map((line) => line.length))).toBeLessThan(columns)
    }
  })

  it('omits the results of an interrupted demo', () => {
    const text = screen(80, 24, true).replaceAll(ESCAPES, '')
    expect(text).toContain('✖ Interrupted')
    expect(text).not.toContain('Results')
  })
})

describe('panel', () => {
  it('shows the holder and the next waiters if not all workers fit', () => {
    const state = new SceneState(50)
    const record = (process: string, what: object): void =>
      state.record({ process, pid: 1, atMs: 1, ...what } as DemoEvent)
    record('P40', { type: 'acquires', value: 'v', fence: 1 })
    record('P40', { type: 'executes', progress: 0.5 })
    record('P30', { type: 'waits', ahead: 1, holder: 'P40' })
    record('P20', { type: 'waits', ahead: 0, holder: 'P40' })
    record('P1', { type: 'refused', holder: 'P40' })
    record('P2', { type: 'tries' })
    record('P3', { type: 'fails', message: 'broken' })
    const theme = createTheme(capture({}, { TERM: 'dumb' }))
    expect(renderStatusPanel(state.workers, 60, 6, theme)).toEqual([
      '-'.repeat(60),
      `  P40 running  ${'#'.repeat(20)}${'-'.repeat(19)} 50%`,
      '  P20 waiting  #1',
      '  P30 waiting  #2',
      '  P2  trying',
      '  and 46 more',
    ])
  })
})

describe('summarize', () => {
  it('reports ok only if the expected grants happened without overlap or interruption', () => {
    const turn = (state: SceneState, process: string, fromMs: number): void => {
      const base = { process, pid: 1 }
      state.record({ ...base, atMs: fromMs, type: 'acquires', value: process, fence: fromMs })
      state.record({ ...base, atMs: fromMs + 10, type: 'completes' })
      state.record({ ...base, atMs: fromMs + 10, type: 'releases' })
    }
    const two = { ...config, processes: 2 }
    const one = new SceneState(2)
    turn(one, 'P1', 0)
    expect(summarize(two, one, 30, false)).toMatchObject({ ok: false, granted: 1, overlaps: 0 })
    turn(one, 'P2', 10)
    expect(summarize(two, one, 30, false)).toMatchObject({ ok: true, granted: 2, overlaps: 0 })
    expect(summarize(two, one, 30, true)).toMatchObject({ ok: false })
    expect(summarize({ ...two, scene: 'try' }, one, 30, false)).toMatchObject({ ok: false })

    const overlapping = new SceneState(2)
    turn(overlapping, 'P1', 0)
    turn(overlapping, 'P2', 9)
    const summary = summarize(two, overlapping, 30, false)
    expect(summary).toMatchObject({ ok: false, overlaps: 1, maxConcurrentHolders: 2 })
    expect(describeResult(summary)).toContain('More than one process held the lock at a time.')
  })
})
