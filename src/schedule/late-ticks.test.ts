/** Which ticks run late with default options, and which must not. */
import { beforeEach, describe, expect, it } from 'vitest'
import { JobLog, type JobOptions } from '../../test/support/jobs/job-log.ts'
import { storeHistory } from '../../test/support/jobs/jobs.ts'
import { DAY, HOUR, MINUTE } from '../../test/support/jobs/tenants.ts'

const NIGHTLY = { cron: '0 3 * * *', timezone: 'UTC' }
const TICK = 3 * HOUR
const HOURLY = { everyMs: HOUR }

let t: JobLog
beforeEach(() => {
  t = new JobLog()
})

/** No process is up from ten minutes before the tick until `time`, when two start. */
async function restartAt(time: number, options: JobOptions = NIGHTLY): Promise<void> {
  await t.runUntil(TICK - 10 * MINUTE, NIGHTLY)
  await t.until(time)
  t.deploy(options)
  t.deploy(options)
  await t.clock.advance(5 * MINUTE)
}

describe('a tick during downtime', () => {
  it.each([62_000, HOUR - 1000])('runs once after %i ms, and nothing is logged', async (lateMs) => {
    await restartAt(TICK + lateMs)
    expect([t.ticks, t.warnings, (await t.report()).overdue]).toEqual([[TICK], [], false])
  })

  it.each([HOUR, 7 * HOUR, 80 * DAY + 7 * HOUR])('is only logged after %i ms', async (lateMs) => {
    await restartAt(TICK + lateMs)
    expect([t.ticks, (await t.report()).overdue]).toEqual([[], true])
    expect(t.warnings).toContainEqual(expect.stringMatching(/^job-missed: .*within an hour/))
  })

  it('runs once if that warning leads to catchUp', async () => {
    await t.runUntil(HOUR, NIGHTLY)
    await t.until(8 * HOUR)
    await t.runUntil(9 * HOUR, NIGHTLY)
    expect(t.warnings).toEqual([expect.stringContaining('Set catchUp: true')])
    for (const hour of [10, 11]) await t.runUntil(hour * HOUR, { ...NIGHTLY, catchUp: true })
    expect(t.ticks).toEqual([TICK])
  })

  it.each<[string, JobOptions]>([
    ['catchUp is false', { ...NIGHTLY, catchUp: false }],
    ['its deadline has passed', { ...NIGHTLY, startDeadlineMs: MINUTE }],
    ['the job was moved to a later time', { ...NIGHTLY, cron: '0 4 * * *' }],
    ['the job was moved to a time that has passed', { ...NIGHTLY, cron: '5 3 * * *' }],
    ['the job has become manual', { manual: true }],
  ])('does not run if %s', async (_, options) => {
    await restartAt(TICK + 10 * MINUTE, options)
    expect(t.calls).toEqual([])
  })

  it('does not run if the job was paused', async () => {
    await t.runUntil(HOUR, NIGHTLY)
    await t.observer.pauseJob('job')
    await t.until(TICK + 5 * MINUTE)
    await t.observer.resumeJob('job')
    await t.runUntil(TICK + 10 * MINUTE, NIGHTLY)
    expect(t.calls).toEqual([])
  })

  it('does not run if the job is new', async () => {
    await t.until(TICK + 5 * MINUTE)
    await t.runUntil(TICK + 10 * MINUTE, NIGHTLY)
    expect(t.calls).toEqual([])
  })

  it('runs only if it is the latest', async () => {
    await t.runUntil(MINUTE, { everyMs: 5 * MINUTE })
    await t.until(22 * MINUTE)
    await t.runUntil(24 * MINUTE, { everyMs: 5 * MINUTE })
    expect(t.ticks).toEqual([20 * MINUTE])
  })

  it.each([5 * MINUTE, 5 * HOUR])(
    'does not run %i ms later if a process has logged it as skipped',
    async (lateMs) => {
      await t.until(TICK + lateMs)
      const open = { schedule: NIGHTLY, cursor: HOUR, nextTick: TICK, unclaimed: TICK }
      await storeHistory(t.observer, 'job', open)
      await t.runUntil(TICK + lateMs + MINUTE, NIGHTLY)
      expect([t.calls, (await t.report()).overdue]).toEqual([[], true])
    },
  )

  it('is replaced by a run that was requested to make up for it', async () => {
    t.job = () => t.work(MINUTE)
    await t.runUntil(HOUR, NIGHTLY)
    await t.requestAt(TICK + 5 * MINUTE)
    await t.until(TICK + 10 * MINUTE)
    t.deploy(NIGHTLY)
    await t.runUntil(6 * HOUR, NIGHTLY)
    expect(t.calls).toMatchObject([{ manual: true }])
  })
})

it('does not repeat a tick if the renaming of a job is rolled back hours later', async () => {
  await t.runUntil(2 * HOUR, NIGHTLY, 'invoices')
  await t.runUntil(9 * HOUR, NIGHTLY, 'billing:invoices')
  await t.runUntil(DAY, NIGHTLY, 'invoices')
  expect(t.ticks).toEqual([TICK])
})

describe('a tick during a run', () => {
  it.each([
    ['ends before it', 1000],
    ['outlasts it', 5 * MINUTE],
  ])('runs after a requested run that %s', async (_, workMs) => {
    t.job = () => t.work(workMs)
    t.deploy(NIGHTLY)
    await t.requestAt(TICK - MINUTE)
    await t.until(TICK + HOUR)
    expect([t.calls.length, t.ticks, t.mostActive]).toEqual([2, [TICK], 1])
  })

  it('runs after a run that started late', async () => {
    t.job = () => t.work(5 * MINUTE)
    await t.runUntil(MINUTE, HOURLY)
    await t.until(2 * HOUR - 2 * MINUTE)
    await t.runUntil(2.5 * HOUR, HOURLY)
    expect(t.ticks).toEqual([HOUR, 2 * HOUR])
  })

  it('is skipped if the job is slower than its period, so that the job rests', async () => {
    t.job = () => t.work(61 * MINUTE)
    await t.runUntil(6.5 * HOUR, HOURLY)
    expect(t.ticks).toEqual([HOUR, 3 * HOUR, 5 * HOUR])
  })

  it.each(['a tick', 'a request'])('does not start beside %s that is cut off', async (cause) => {
    t.job = () => t.work(90 * MINUTE + 30_000)
    t.deploy({ ...HOURLY, maxHoldMs: 90 * MINUTE })
    if (cause === 'a request') await t.requestAt(10 * MINUTE)
    await t.until(6 * HOUR)
    expect([t.calls.length, t.mostActive]).toEqual([cause === 'a tick' ? 3 : 4, 1])
  })
})

describe('a tick that has started', () => {
  const never = () => new Promise<never>(() => {})

  it.each<[string, () => Promise<unknown>]>([
    ['has succeeded', () => t.runUntil(TICK + MINUTE, NIGHTLY)],
    [
      'has thrown',
      () => {
        t.job = () => Promise.reject(new Error('The service is down.'))
        return t.runUntil(TICK + MINUTE, NIGHTLY)
      },
    ],
    [
      'was cut off by a shutdown',
      async () => {
        t.job = ({ signal }) => t.work(HOUR, signal)
        const holdfast = t.deploy(NIGHTLY)
        await t.until(TICK + 5000)
        void holdfast.close({ finishMs: 25_000 })
      },
    ],
    [
      'was in a process that died',
      () => {
        t.job = never
        t.deploy(NIGHTLY, t.machine({ plan: [{ fromMs: TICK + 1000, refuse: 1 }] }))
        return t.until(TICK + 1000)
      },
    ],
    [
      'has outlasted its lease',
      () => {
        t.job = () => t.work(MINUTE)
        const plan = [{ fromMs: TICK + 1000, untilMs: TICK + 30_000, refuse: 1 }]
        t.deploy(NIGHTLY, t.machine({ plan }))
        return t.until(TICK + 1000)
      },
    ],
  ])('is not repeated if it %s', async (what, play) => {
    await play()
    await t.until(TICK + 2 * MINUTE)
    await t.runUntil(TICK + 10 * MINUTE, NIGHTLY)
    expect([t.ticks, (await t.report()).failed]).toEqual([[TICK], what !== 'has succeeded'])
  })
})

it.each([0, 25_000])(
  'runs a tick once, wherever a shutdown with finishMs %i interrupts its claim',
  async (finishMs) => {
    const startedBy = new Set<string>()
    for (let offsetMs = -5; offsetMs < 90; offsetMs++) {
      t = new JobLog()
      await t.until(TICK - 5000)
      const first = t.deploy(NIGHTLY, t.machine({ plan: [{ delayMs: 5 }] }))
      await t.until(TICK + offsetMs)
      void first.close({ finishMs })
      await t.until(TICK + 2 * MINUTE)
      startedBy.add(t.calls.length === 0 ? 'second' : 'first')
      await t.runUntil(TICK + 3 * MINUTE, NIGHTLY)
      expect(t.ticks, `at ${offsetMs} ms`).toEqual([TICK])
    }
    expect(startedBy.size).toBe(2)
  },
)
