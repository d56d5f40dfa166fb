/** Plants faults, to show that the ledger can fail. */
import type { schedule, scheduleEach } from 'holdfast/schedule'
import { expect, it } from 'vitest'
import { check } from './check.ts'
import type { Library } from './library.ts'
import { type Entry, isFailure, judge, labelOf } from './oracle.ts'
import { play } from './play.ts'
import { shrink } from './shrink.ts'
import { SOURCES } from './sources.ts'
import { EPOCH, generate, MINUTE, SECOND, type Story } from './story.ts'

const TICK = 2 * MINUTE

const STORY: Story = {
  seed: 1,
  periodMs: MINUTE,
  rows: 2,
  workMs: SECOND,
  listMs: 5,
  workers: 1,
  options: { concurrency: 1, retries: 0, retryDelayMs: SECOND },
  incidents: [{ kind: 'defer', at: 70 * SECOND, ms: 20 * SECOND }],
}

/** Calls the job of row 0 for each of these ticks, when Holdfast starts `TICK`. */
function running(...ticks: number[]): Library {
  const faulty: typeof scheduleEach = (holdfast, name, options, job) =>
    SOURCES.scheduleEach(holdfast, name, options, async (context) => {
      const isPlanted = context.row.id === 0 && context.tick.getTime() === EPOCH + TICK
      if (!isPlanted) return void (await job(context))
      for (const tick of ticks) await job({ ...context, tick: new Date(EPOCH + tick) })
    })
  return { ...SOURCES, scheduleEach: faulty }
}

function findings(entries: Entry[]): string[] {
  return entries.filter(({ verdict }) => verdict !== 'succeeded').map(labelOf)
}

/** Judges the book as if the worker had logged that it skipped `TICK` of this job. */
async function withWarning(library: Library, story: Story, job: string): Promise<string[]> {
  const book = await play(library, story)
  const seen = `The run of job "${job}" for ${new Date(EPOCH + TICK).toJSON()} was skipped.`
  book.workers[0]!.warnings.push({ at: TICK + SECOND, code: 'job-missed', seen })
  return findings(judge(story, book))
}

it.each([
  ['nothing if the tick runs once', [TICK], []],
  ['a lost tick, although its history has a success', [], ['silent: a tick']],
  ['a repeated tick', [TICK, TICK], ['wrong: a tick succeeded twice']],
  ['an unwanted tick', [TICK, TICK - SECOND], ['wrong: an unwanted tick ran']],
])('finds %s', async (_, ticks, expected) => {
  expect(findings(await check(running(...ticks), STORY))).toEqual(expected)
})

it('finds a retry of a tick that was given up', async () => {
  const story: Story = {
    ...STORY,
    options: { concurrency: 1, retries: 9, retryDelayMs: SECOND, maxRetryDelayMs: 2 * SECOND },
    incidents: [{ kind: 'outage', at: TICK, ms: MINUTE, response: 'none' }],
  }
  const entries = await check({ ...SOURCES, NonRetryableError: Error as never }, story)
  expect(findings(entries)).toContain('wrong: a tick that was given up was retried')
})

it.each<[string, string[], typeof schedule]>([
  ['nothing if a killed first run is retried', [], SOURCES.schedule],
  [
    'a lost first run',
    ['silent: a first run'],
    (holdfast, name, options, job) =>
      SOURCES.schedule(holdfast, name, { ...options, immediately: false }, job),
  ],
  [
    'a lost retry of a first run',
    ['silent: a retry of a first run'],
    (holdfast, name, options, job) =>
      SOURCES.schedule(holdfast, name, { ...options, retries: 0 }, job),
  ],
  [
    'a first run for each deployment',
    ['wrong: a first run was repeated'],
    (holdfast, name, options, job) =>
      SOURCES.schedule(holdfast, `${name} ${holdfast.runtime.clock.now()}`, options, job),
  ],
])('finds %s', async (_, expected, planted) => {
  const deploy = { kind: 'deploy', downMs: 0, kills: true } as const
  const incidents: Story['incidents'] = [
    { kind: 'addJob', at: 70 * SECOND, job: { name: 'new', retries: 1 } },
    { ...deploy, at: 70 * SECOND },
    { ...deploy, at: 71 * SECOND },
  ]
  const entries = await check({ ...SOURCES, schedule: planted }, { ...STORY, incidents })
  expect(findings(entries)).toEqual(expected)
})

it('accepts only a warning that names the job', async () => {
  expect(await withWarning(running(), STORY, 'report:0')).toEqual([
    'reported: a tick, by job-missed',
  ])
  expect(await withWarning(running(), STORY, 'report:1')).toEqual([
    'silent: a tick',
    'wrong: job-missed was logged for a tick that succeeded',
  ])
})

it('rejects job-missed in a story without an incident', async () => {
  const story: Story = { ...STORY, incidents: [{ kind: 'leave', at: 70 * SECOND, ids: [0] }] }
  expect(await withWarning(SOURCES, story, 'report:0')).toEqual([
    'wrong: job-missed was logged without an incident',
  ])
})

it('shrinks a story to what its fault needs', async () => {
  const fails = async (story: Story) => (await check(running(), story)).some(isFailure)
  expect(await shrink({ ...STORY, workers: 2 }, fails)).toEqual({ ...STORY, incidents: [] })
})

it('repeats a history exactly', async () => {
  const trace = async (): Promise<string[]> => {
    const lines: string[] = []
    await play(SOURCES, generate(97), (line) => lines.push(line))
    return lines
  }
  expect(await trace()).toEqual(await trace())
})
