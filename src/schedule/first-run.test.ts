/** `immediately`: a job that has never started a run gets exactly one extra run. */
import { EngineError, type Holdfast } from 'holdfast'
import { runTick, schedule, scheduleEach } from 'holdfast/schedule'
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { runOf } from '../../test/support/jobs/job-history.ts'
import { JobLog, type JobOptions } from '../../test/support/jobs/job-log.ts'
import { records, storeHistory, warningsOf } from '../../test/support/jobs/jobs.ts'
import { DAY, HOUR, MINUTE } from '../../test/support/jobs/tenants.ts'
import { CONTROLS_NAME } from '../core/jobs/controls.ts'
import type { History } from '../core/jobs/history.ts'

const SECOND = 1000
const START = 10 * MINUTE
const HOURLY = { everyMs: HOUR }
const AT_ONCE = { ...HOURLY, immediately: true }

let t: JobLog
beforeEach(async () => {
  t = new JobLog()
  await t.until(START)
})

/** Each call as "tick/attempt@start" in whole minutes, with an "x" for an extra run. */
const timeline = (): string[] =>
  t.calls.map(
    ({ tick, attempt, manual, at }) =>
      `${manual ? 'x' : ''}${Math.floor(tick / MINUTE)}/${attempt}@${Math.floor(at / MINUTE)}`,
  )

/** Has a process up for this long. */
const runFor = (ms: number, options: JobOptions = AT_ONCE): Promise<void> =>
  t.runUntil(t.clock.now() + ms, options)

async function finish<T>(call: Promise<T>): Promise<T> {
  const [result] = await Promise.all([call, t.clock.advance(10 * SECOND)])
  return result
}

/** A machine whose first write of the job passes through `around`. */
function aroundFirstWrite(around: (write: () => Promise<boolean>) => Promise<boolean>): Holdfast {
  const holdfast = t.machine()
  const store = records(holdfast)
  const write = store.write.bind(store)
  vi.spyOn(store, 'write').mockImplementationOnce((...args) => around(() => write(...args)))
  return holdfast
}

/** Stops a process between its claim and the start of the job. */
async function handBackFirstRun(): Promise<void> {
  const holdfast = aroundFirstWrite(async (write) => {
    void handle.stop()
    return await write()
  })
  const handle = schedule(holdfast, 'job', AT_ONCE, () => expect.unreachable())
  await t.clock.advance(MINUTE)
  expect(await t.report()).toMatchObject({ runs: [], requested: [expect.anything()] })
}

/** The job is new, or a process without the option has recorded it. */
const BEGINNINGS = [
  ['a new job', async () => {}],
  ['a recorded job', () => runFor(5 * MINUTE, HOURLY)],
] as const

describe.each(BEGINNINGS)('%s', (_, begin) => {
  beforeEach(begin)

  it('runs without any wait, then at its ticks, and logs nothing', async () => {
    const now = t.clock.now()
    t.deploy(AT_ONCE)
    await t.until(HOUR + MINUTE)
    expect(t.calls).toEqual([
      { tick: now + 1, attempt: 1, manual: true, at: now },
      { tick: HOUR, attempt: 1, manual: false, at: HOUR },
    ])
    expect(await t.report()).toMatchObject({ overdue: false, requested: [], skipped: [] })
    expect(t.warnings).toEqual([])
  })

  it.each([0, 5, 200])('runs once on five replicas with %i ms of latency', async (delayMs) => {
    for (let count = 0; count < 5; count++) t.deploy(AT_ONCE, t.machine({ plan: [{ delayMs }] }))
    await t.clock.advance(10 * MINUTE)
    expect([t.calls.length, t.warnings]).toEqual([1, []])
  })

  it('does not run again after a deployment, even with another timing', async () => {
    await runFor(MINUTE)
    await runFor(MINUTE)
    await runFor(MINUTE, { everyMs: DAY, immediately: true })
    expect(t.calls).toHaveLength(1)
  })

  it('runs once if the reply to its write is lost', async () => {
    const holdfast = aroundFirstWrite(async (write) => {
      await write()
      const call = { engine: 'memory', operation: 'write', problem: 'the reply was lost' }
      throw new EngineError({ ...call, outcome: 'unknown', transient: true })
    })
    t.deploy(AT_ONCE, holdfast)
    t.deploy(AT_ONCE)
    await t.clock.advance(10 * MINUTE)
    expect(t.calls).toHaveLength(1)
    expect(await t.runs()).toEqual([expect.stringContaining('/1 succeeded')])
  })

  it.each([AT_ONCE, HOURLY])('leaves a run that it only claimed to %j', async (options) => {
    await handBackFirstRun()
    await runFor(MINUTE, options)
    await runFor(MINUTE)
    expect(t.calls).toMatchObject([{ attempt: 1, manual: true }])
  })

  it('counts the wait of a run that it only claimed from that claim', async () => {
    await t.clock.advance(20 * MINUTE)
    await handBackFirstRun()
    const { problems } = await t.observer.status()
    expect(problems.filter(({ ageMs = 0 }) => ageMs > MINUTE)).toEqual([])
  })

  it('does not repeat a pending first run that a control has copied', async () => {
    await handBackFirstRun()
    await t.observer.pauseJob('job')
    await t.observer.resumeJob('job')
    t.job = () => Promise.reject(new Error('503'))
    await runFor(MINUTE)
    expect(t.calls).toHaveLength(1)
  })

  it('never asks again after a cancellation', async () => {
    await handBackFirstRun()
    expect(await t.observer.cancelPendingRuns('job')).toEqual({ status: 'cancelled' })
    await runFor(MINUTE)
    await t.runUntil(HOUR + MINUTE, AT_ONCE)
    expect(timeline()).toEqual(['60/1@60'])
  })

  it.each([
    [0, ['interrupted']],
    [1, ['interrupted', 'succeeded']],
  ])('counts a kill after the claim as an attempt, with retries: %i', async (retries, outcomes) => {
    const killed = aroundFirstWrite(async (write) => {
      await write()
      vi.spyOn(killed.engine, 'renew').mockReturnValue(new Promise(() => {}))
      return await new Promise(() => {})
    })
    schedule(killed, 'job', { ...AT_ONCE, retries, onError() {} }, () => expect.unreachable())
    await t.clock.advance(SECOND)
    await runFor(10 * MINUTE, { ...AT_ONCE, retries })
    expect((await t.runs()).map((run) => run.split(' ')[1])).toEqual(outcomes)
    expect(t.calls).toHaveLength(retries)
    expect(t.warnings).toEqual(retries ? [] : [expect.stringMatching(/^job-interrupted/)])
  })

  it.each([0, 2])(
    'has %i retries if it fails, and gets no more by a deployment',
    async (retries) => {
      t.job = () => Promise.reject(new Error('503'))
      const options = { ...AT_ONCE, retries, startDeadlineMs: MINUTE }
      await runFor(MINUTE, options)
      await runFor(MINUTE, options)
      expect(t.calls.map(({ attempt }) => attempt)).toEqual([1, 2, 3].slice(0, retries + 1))
      expect(await t.report()).toMatchObject({ failed: true })
    },
  )

  it('runs when the server is back, however long that takes', async () => {
    const untilMs = t.clock.now() + 20 * MINUTE
    t.deploy(AT_ONCE, t.machine({ plan: [{ untilMs, refuse: 1 }] }))
    await t.until(untilMs + 2 * SECOND)
    expect(t.calls).toMatchObject([{ manual: true }])
  })

  it('runs after a recovery pause', async () => {
    const holdfast = t.machine()
    const recovery = { remainingMs: 45 * SECOND, scope: 'server' } as const
    const refusal = vi.spyOn(holdfast.engine, 'acquire')
    refusal.mockResolvedValue({ state: 'absent', recovery })
    t.deploy(AT_ONCE, holdfast)
    await t.clock.advance(recovery.remainingMs)
    expect(t.calls).toEqual([])
    refusal.mockRestore()
    await t.clock.advance(2 * SECOND)
    expect(t.calls).toHaveLength(1)
  })

  it('also runs a tick that falls due before its claim', async () => {
    await t.until(HOUR - SECOND)
    t.deploy(AT_ONCE, t.machine({ plan: [{ untilMs: HOUR, refuse: 1 }] }))
    await t.until(HOUR + MINUTE)
    expect(timeline()).toEqual(['x60/1@60', '60/1@60'])
  })

  it('runs a tick that passes during the first run afterwards', async () => {
    await t.until(HOUR - SECOND)
    t.job = () => t.work(10 * SECOND)
    await runFor(MINUTE)
    expect([timeline(), t.mostActive, t.warnings]).toEqual([['x59/1@59', '60/1@60'], 1, []])
  })
})

describe('a job that is recorded, but has never run', () => {
  beforeEach(() => runFor(MINUTE, HOURLY))

  it('runs once beside processes without the option', async () => {
    for (const options of [HOURLY, AT_ONCE, HOURLY]) t.deploy(options)
    await t.until(30 * MINUTE)
    expect([timeline(), t.warnings]).toEqual([['x11/1@11'], []])
  })

  it('still runs the tick that its restart has missed', async () => {
    await t.until(HOUR + 20 * MINUTE)
    await runFor(MINUTE)
    expect([timeline(), t.warnings]).toEqual([['x80/1@80', '60/1@80'], []])
  })

  it('shares the run of a pending request', async () => {
    await t.requestAt(15 * MINUTE)
    await t.until(20 * MINUTE)
    await runFor(MINUTE)
    expect(timeline()).toEqual(['x15/1@20'])
  })

  it('waits for the end of a pause', async () => {
    await t.observer.pauseJob('job')
    t.deploy(AT_ONCE)
    await t.until(HOUR + 10 * MINUTE)
    expect(await t.report()).toMatchObject({ paused: true, runs: [], requested: [] })
    await t.observer.resumeJob('job')
    await t.until(HOUR + 20 * MINUTE)
    expect([timeline(), t.warnings]).toEqual([['x70/1@70'], []])
  })

  it('keeps a pause that was decided before its claim, and stored after it', async () => {
    const operator = t.machine()
    const store = records(operator)
    const write = store.write.bind(store)
    vi.spyOn(store, 'write').mockImplementationOnce(async (entry, record) => {
      expect(entry.name).toBe(CONTROLS_NAME)
      await t.work(2 * SECOND)
      return await write(entry, record)
    })
    void operator.pauseJob('job')
    await t.clock.advance(SECOND)
    await t.runUntil(HOUR + MINUTE, AT_ONCE)
    expect(timeline()).toEqual(['x11/1@11'])
    expect(await t.report()).toMatchObject({ paused: true })
  })
})

describe('a stored history', () => {
  const stored = { schedule: HOURLY, cursor: 0, nextTick: HOUR }

  it('of an early version without a run gets the first run', async () => {
    await storeHistory(t.observer, 'job', stored)
    await runFor(MINUTE)
    expect(timeline()).toEqual(['x10/1@10'])
  })

  it.each<[string, Partial<History>]>([
    ['a success', { runs: [runOf(0)] }],
    ['a failure', { runs: [runOf(0, { outcome: 'failed' })] }],
    ['only the time of a success', { lastSuccess: { tick: 0, endedAt: SECOND } }],
    ['a run of oncePer', { schedule: { oncePerMs: HOUR }, runs: [runOf(0, { oncePerMs: HOUR })] }],
  ])('with %s gets none', async (_, fields) => {
    await storeHistory(t.observer, 'job', { ...stored, ...fields })
    await runFor(MINUTE)
    expect(t.calls).toEqual([])
  })

  it('of runTick gets none', async () => {
    await t.until(HOUR)
    expect(await runTick(t.machine(), 'job', HOURLY, () => {})).toMatchObject({ ran: true })
    await runFor(MINUTE)
    expect(t.calls).toEqual([])
  })

  it('that later runs have filled gets none', async () => {
    const options = { everyMs: MINUTE, immediately: true }
    t.job = () => Promise.reject(new Error('503'))
    await runFor(30 * MINUTE, options)
    expect((await t.report()).runs.filter(({ manual }) => manual)).toEqual([])
    await runFor(MINUTE, options)
    expect(t.calls.filter(({ manual }) => manual)).toHaveLength(1)
  })
})

describe('a history that is deleted or lost', () => {
  it.each([0, 10 * MINUTE])('makes a job new that returns %i ms after retireJob', async (ms) => {
    await runFor(MINUTE)
    expect(await finish(t.observer.retireJob('job'))).toEqual({ status: 'forgotten' })
    await t.clock.advance(ms)
    t.deploy(AT_ONCE)
    await runFor(10 * MINUTE)
    expect(t.calls).toHaveLength(2)
  })

  it('does not end the pause of such a job', async () => {
    await runFor(MINUTE)
    await t.observer.pauseJob('job')
    await finish(t.observer.retireJob('job'))
    await t.clock.advance(10 * MINUTE)
    t.deploy(AT_ONCE)
    await t.clock.advance(MINUTE)
    expect(t.calls).toHaveLength(1)
    await finish(t.observer.resumeJob('job'))
    expect(t.calls).toHaveLength(2)
  })

  it('makes a job new if no process has a copy', async () => {
    await runFor(MINUTE)
    await t.loseHistories()
    await runFor(MINUTE)
    expect(timeline()).toEqual(['x10/1@10', 'x11/1@11'])
  })

  it.each([
    ['data loss', () => t.loseHistories()],
    ['forgetJob', () => warningsOf(t.observer, []).forgetJob('job')],
  ])('starts no run after %s if a process still has the job', async (_, lose) => {
    t.deploy(AT_ONCE)
    await t.clock.advance(MINUTE)
    await lose()
    await t.clock.advance(10 * MINUTE)
    await runFor(MINUTE)
    expect(timeline()).toEqual(['x10/1@10'])
  })
})

it('runs a job without ticks once', async () => {
  for (const _ of [1, 2]) await runFor(MINUTE, { manual: true, immediately: true })
  expect(timeline()).toEqual(['x10/1@10'])
})

it('gives a request in the same millisecond its own tick', async () => {
  const holdfast = t.deploy(AT_ONCE)
  await t.clock.advance(0)
  await finish(holdfast.runJob('job'))
  expect(await t.runs()).toEqual([`${START + 1}/1 succeeded`, `${START + 3}/1 succeeded`])
})

describe('the writes of a new job', () => {
  async function writes(options: JobOptions): Promise<History[]> {
    const holdfast = t.machine()
    const write = vi.spyOn(records(holdfast), 'write')
    t.deploy(options, holdfast)
    await t.clock.advance(10 * MINUTE)
    return write.mock.calls.map(([, { value }]) => JSON.parse(value as string))
  }

  it('are the claim, which also records the job, and the outcome', async () => {
    const outcomes = (await writes(AT_ONCE)).map(({ runs }) => runs.map(({ outcome }) => outcome))
    expect(outcomes).toEqual([['running'], ['succeeded']])
  })

  it.each([undefined, false])('have no controls with immediately: %s', async (immediately) => {
    const times = { revision: START, createdAt: START, cursor: START, nextTick: HOUR }
    expect(await writes({ ...HOURLY, immediately })).toEqual([
      { ...times, schedule: HOURLY, runs: [], skipped: [] },
    ])
  })
})

describe('a misuse', () => {
  it.each(['true', 1, null])('such as immediately: %j throws', (immediately) => {
    expect(() => t.deploy({ ...HOURLY, immediately: immediately as never })).toThrow(
      /^immediately must be true or false/,
    )
  })

  it('in scheduleEach throws', () => {
    const options = { list: () => [], immediately: true }
    expect(() => scheduleEach(t.observer, 'r', options, () => {})).toThrow(
      'scheduleEach() of "r" cannot use immediately, because one deployment would run every row. Call runJob() for a new row instead.',
    )
  })

  it('in runTick rejects, and runs nothing', async () => {
    await expect(runTick(t.observer, 'job', AT_ONCE, () => {})).rejects.toThrow(
      'runTick() of "job" cannot use immediately. Remove it, because the first call already runs the latest tick.',
    )
    expect(await t.observer.jobs()).toEqual([])
  })
})

it("leaves a row's field of that name to the application", async () => {
  const ticks: number[] = []
  const list = () => [{ id: 1, ...AT_ONCE }]
  scheduleEach(warningsOf(t.machine(), t.warnings), 'r', { list }, ({ tick }) => ticks.push(+tick))
  await t.until(2 * HOUR + MINUTE)
  expect([ticks, t.warnings]).toEqual([[HOUR, 2 * HOUR], []])
})

it.each(Array.from({ length: 12 }, (_, index) => 100 * (index + 1)))(
  'keeps a tick that falls due during the claim, %i ms after the start',
  async (leadMs) => {
    await t.until(HOUR - leadMs)
    t.deploy(AT_ONCE, t.machine({ plan: [{ delayMs: 100 }] }))
    await t.until(HOUR + MINUTE)
    expect(t.calls.map(({ manual }) => manual)).toEqual([true, false])
  },
)
