/** How ticks, requested runs and the retries of both share one job. */

import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { type JobRunContext, NonRetryableError, runTick, schedule } from 'holdfast/schedule'
import { beforeEach, describe, expect, it, onTestFinished } from 'vitest'
import { JobLog } from '../../test/support/jobs/job-log.ts'
import { storeHistory } from '../../test/support/jobs/jobs.ts'
import { HOUR, MINUTE } from '../../test/support/jobs/tenants.ts'
import { writeJobHistory } from '../../test/support/jobs/write-history.ts'

const SECOND = 1000
const HOURLY = { everyMs: HOUR }
const FREQUENT = { everyMs: 5 * MINUTE }

let t: JobLog
beforeEach(() => {
  t = new JobLog()
})

function failIf(fails: (context: JobRunContext) => boolean): void {
  t.job = (context) => {
    if (fails(context)) throw new Error('The service is down.')
  }
}

/** Each call as "tick/attempt@start" in whole minutes, with an "x" for a requested run. */
const timeline = (): string[] =>
  t.calls.map(
    ({ tick, attempt, manual, at }) =>
      `${manual ? 'x' : ''}${Math.floor(tick / MINUTE)}/${attempt}@${Math.floor(at / MINUTE)}`,
  )

function expectNoRepeats(): void {
  const attempts = t.calls.map(({ tick, attempt }) => `${tick}/${attempt}`)
  expect(attempts).toEqual([...new Set(attempts)])
}

describe('a failed tick and a failed request', () => {
  it('are each retried on time, with backoff', async () => {
    failIf(({ tick }) => tick.getTime() < 2 * HOUR)
    t.deploy({ ...HOURLY, retries: 3, retryDelayMs: 2 * MINUTE, maxRetryDelayMs: HOUR })
    await t.requestAt(61 * MINUTE)
    await t.until(90 * MINUTE)
    expect(timeline().join(' ')).toBe(
      '60/1@60 x61/1@61 60/2@62 x61/2@63 60/3@66 x61/3@67 60/4@74 x61/4@75',
    )
  })

  it('do not cost the tick its start deadline', async () => {
    failIf(() => t.clock.now() < HOUR + 50 * SECOND)
    t.deploy({ ...HOURLY, retries: 5, retryDelayMs: 30 * SECOND, startDeadlineMs: 72 * SECOND })
    await t.requestAt(HOUR + 20 * SECOND)
    await t.until(HOUR + 10 * MINUTE)
    expect(await t.runs()).toContain(`${HOUR}/3 succeeded`)
  })

  it.each([
    ['succeeds', 2],
    ['fails for good', 9],
  ])('leave the request its retries if the tick %s meanwhile', async (_, goodAttempt) => {
    failIf(({ manual, attempt }) => attempt < (manual ? 4 : goodAttempt))
    t.deploy({ ...HOURLY, retries: 3, retryDelayMs: 30 * SECOND })
    await t.requestAt(HOUR + 10 * SECOND)
    await t.until(HOUR + 10 * MINUTE)
    expect(await t.runs()).toContain(`${HOUR + 10_001}/4 succeeded`)
  })

  it('are left to a healthy process by a broken one', async () => {
    const options = { ...HOURLY, retries: 3, retryDelayMs: 0 }
    const broken = t.machine()
    schedule(broken, 'job', { ...options, onError() {} }, async () => {
      await t.work(10)
      throw new Error('The disk is full.')
    })
    await t.until(HOUR + 100)
    void broken.runJob('job')
    await t.until(HOUR + SECOND)
    await t.runUntil(HOUR + MINUTE, options)
    expect(t.calls.map(({ tick }) => tick).sort((a, b) => a - b)).toEqual([HOUR, HOUR + 101])
  })

  it.each([
    ['a cancellation ends both', 'cancelPendingRuns', 0],
    ['a pause holds both', 'pauseJob', 6],
  ] as const)('obey the controls: %s', async (_, control, laterAttempts) => {
    failIf(({ tick }) => tick.getTime() < 2 * HOUR)
    t.deploy({ ...HOURLY, retries: 3, retryDelayMs: MINUTE })
    await t.requestAt(HOUR + 10 * SECOND)
    await t.until(HOUR + 30 * SECOND)
    await t.observer[control]('job')
    await t.until(HOUR + 10 * MINUTE)
    expect(t.calls).toHaveLength(2)
    await t.observer.resumeJob('job')
    await t.until(2 * HOUR + MINUTE)
    expect([t.calls.length, timeline().at(-1)]).toEqual([3 + laterAttempts, '120/1@120'])
    expect(await t.report()).toMatchObject({ failed: false, pendingRetries: [] })
    expectNoRepeats()
  })

  it.each([1, 2])('never overlap a function that is stopping, with %i workers', async (workers) => {
    t.job = () => t.work(t.clock.now() < HOUR + 12 * MINUTE ? 150 * SECOND : SECOND)
    const options = { ...HOURLY, retries: 5, retryDelayMs: MINUTE, maxHoldMs: 2 * MINUTE }
    for (let count = 0; count < workers; count++) t.deploy(options)
    await t.requestAt(HOUR + 160 * SECOND)
    await t.until(HOUR + 50 * MINUTE)
    const successes = (await t.runs()).filter((run) => run.endsWith('succeeded'))
    expect([t.mostActive, successes.length]).toEqual([1, 2])
  })

  it('wait for that function even if another request has run meanwhile', async () => {
    t.job = ({ manual, attempt }) => {
      if (!manual && attempt === 1) throw new Error('The service is down.')
      return t.calls.length === 2 && t.work(150 * SECOND)
    }
    t.deploy({ ...HOURLY, retries: 1, retryDelayMs: MINUTE, maxHoldMs: 2 * MINUTE })
    await t.requestAt(HOUR + 30 * SECOND)
    await t.requestAt(HOUR + 100 * SECOND)
    await t.until(HOUR + 10 * MINUTE)
    const retry = t.calls.find(({ tick, attempt }) => tick === HOUR && attempt === 2)
    expect(retry?.at).toBeGreaterThanOrEqual(HOUR + 210 * SECOND)
  })

  it('wait for it even if the retry was due before it began, behind a backlog', async () => {
    t.job = () => {
      if (t.calls.length === 1) throw new Error('The service is down.')
      return t.work(([0, 60, 150][t.calls.length - 1] ?? 0) * SECOND)
    }
    t.deploy({ ...HOURLY, retries: 1, retryDelayMs: MINUTE, maxHoldMs: 2 * MINUTE })
    for (const seconds of [30, 50, 100]) await t.requestAt(HOUR + seconds * SECOND)
    await t.until(HOUR + 10 * MINUTE)
    // The second request is cut off after 210 s.
    const retry = t.calls.find(({ tick, attempt }) => tick === HOUR && attempt === 2)
    expect(retry?.at).toBeGreaterThanOrEqual(HOUR + 270 * SECOND)
  })

  it('start although one process fails a request every second', async () => {
    failIf(({ manual, tick, attempt }) => manual || (tick.getTime() === HOUR && attempt === 1))
    t.deploy({ ...HOURLY, retries: 1, retryDelayMs: 5 * SECOND })
    for (let second = 1; second < 30; second++) await t.requestAt(HOUR + second * SECOND)
    const retry = t.calls.find(({ tick, attempt }) => tick === HOUR && attempt === 2)
    expect(retry?.at).toBeLessThan(HOUR + 8 * SECOND)
  })
})

it('retries each failed request of a manual job', async () => {
  failIf(({ attempt }) => attempt < 3)
  t.deploy({ manual: true, retries: 3, retryDelayMs: 2 * MINUTE })
  for (const minute of [1, 2]) await t.requestAt(minute * MINUTE)
  await t.until(HOUR)
  expect(timeline().join(' ')).toBe('x1/1@1 x2/1@2 x1/2@3 x2/2@4 x1/3@5 x2/3@6')
})

describe('the retry of an extra run', () => {
  const SLOW_RETRY = { ...FREQUENT, retries: 1, retryDelayMs: 12 * MINUTE }
  beforeEach(() => failIf(({ manual, attempt }) => manual && attempt === 1))

  it('neither delays ticks nor is ended by them', async () => {
    t.deploy(SLOW_RETRY)
    await t.requestAt(MINUTE)
    await t.until(12 * MINUTE)
    expect(await t.report()).toMatchObject({ overdue: false, pendingRetries: [{ attempt: 2 }] })
    await t.until(16 * MINUTE)
    expect(timeline().join(' ')).toBe('x1/1@1 5/1@5 10/1@10 x1/2@13 15/1@15')
  })

  it('costs no tick and is never dropped, with a request every 10 s', async () => {
    let requests = 0
    failIf(({ manual, attempt }) => manual && attempt === 1 && requests++ % 30 === 0)
    t.deploy({ ...FREQUENT, retries: 3, retryDelayMs: 10 * MINUTE })
    for (let at = SECOND; at < HOUR; at += 10 * SECOND) await t.requestAt(at)
    await t.until(HOUR + 11 * MINUTE)
    const punctual = t.calls.filter(({ manual, tick, at }) => !manual && at - tick < SECOND)
    const retries = t.calls.filter(({ attempt }) => attempt === 2)
    expect([punctual.length, retries.length]).toEqual([14, 12])
  })

  it('goes after a tick that is due too', async () => {
    const first = t.deploy(SLOW_RETRY)
    await t.requestAt(MINUTE)
    await t.until(11 * MINUTE)
    await first.close()
    await t.until(16 * MINUTE)
    await t.runUntil(17 * MINUTE, SLOW_RETRY)
    expect(timeline().slice(-2)).toEqual(['15/1@16', 'x1/2@16'])
  })

  it('gets its turn between ticks that run back to back', async () => {
    t.job = ({ manual, attempt }) => {
      if (!manual) return t.work(6 * MINUTE)
      if (attempt === 1) throw new Error('The service is down.')
      return undefined
    }
    t.deploy({ ...SLOW_RETRY, catchUp: true })
    await t.requestAt(MINUTE)
    await t.until(24 * MINUTE)
    expect(timeline().join(' ')).toBe('x1/1@1 5/1@5 10/1@11 15/1@17 x1/2@23 20/1@23')
  })

  it('gets its turn although a request follows each of those ticks', async () => {
    t.job = () => (t.calls.length === 1 ? Promise.reject(new Error('503')) : t.work(170 * SECOND))
    t.deploy({ ...FREQUENT, retries: 1, retryDelayMs: 5 * MINUTE })
    await t.requestAt(MINUTE)
    for (let minute = 5.5; minute < 30; minute += 5) await t.requestAt(minute * MINUTE)
    expect(timeline()).toContainEqual(expect.stringMatching(/^x1\/2@/))
  })

  it('does not hide from a rollback that the tick has run under the other timing', async () => {
    const options = { timezone: 'UTC', retries: 1, retryDelayMs: 35 * MINUTE }
    t.deploy({ ...options, cron: '0 * * * *' })
    await t.requestAt(25 * MINUTE)
    await t.until(40 * MINUTE)
    await t.runUntil(65 * MINUTE, { ...options, cron: '55 * * * *' })
    await t.until(80 * MINUTE)
    expect(t.ticks).toEqual([55 * MINUTE])
  })

  it('ends when oncePer, which has no retries, takes the job over', async () => {
    const first = t.deploy({ ...HOURLY, retries: 1, retryDelayMs: 10 * MINUTE })
    await t.requestAt(MINUTE)
    await t.until(2 * MINUTE)
    await first.close()
    await t.until(2 * HOUR)
    await writeJobHistory(t.machine(), 'job', { oncePerMs: HOUR, append: true })
    expect(await t.report()).toMatchObject({ overdue: false, pendingRetries: [] })
  })

  it("does not keep ticks waiting behind a tick's retry that will miss its deadline", async () => {
    failIf(({ tick }) => tick.getTime() < 10 * MINUTE)
    t.deploy({ ...FREQUENT, retries: 3, retryDelayMs: 6 * MINUTE, startDeadlineMs: 7 * MINUTE })
    await t.requestAt(9.9 * MINUTE)
    await t.until(14 * MINUTE)
    expect(timeline().join(' ')).toBe('5/1@5 x9/1@9 5/2@11 10/1@11')
  })

  it('is given up for its deadline although ticks run back to back', async () => {
    t.job = async ({ manual }) => {
      await t.work(6 * MINUTE)
      if (manual) throw new Error('503')
    }
    const limits = { retries: 1, retryDelayMs: 25 * MINUTE, startDeadlineMs: 20 * MINUTE }
    t.deploy({ ...FREQUENT, ...limits, catchUp: true })
    await t.requestAt(MINUTE)
    await t.until(15 * MINUTE)
    expect(timeline().join(' ')).toBe('x1/1@1 5/1@7 10/1@13')
    expect((await t.report()).pendingRetries).toEqual([])
  })

  it('does not make a tick run that downtime has left hours behind', async () => {
    const options = { cron: '0 3 * * *', timezone: 'UTC', retries: 1, retryDelayMs: 20 * MINUTE }
    const first = t.deploy(options)
    await t.requestAt(170 * MINUTE)
    await t.until(171 * MINUTE)
    await first.close()
    await t.until(10 * HOUR)
    await t.runUntil(11 * HOUR, options)
    expect(timeline()).toEqual(['x170/1@170', 'x170/2@600'])
  })

  it.each([
    ['during the run', 4, '5/1@7'],
    ['just after it', 2.9, '5/1@5'],
  ])('lets an interrupted function stop before a tick %s', async (_, minute, tick) => {
    t.job = ({ manual, attempt }) => manual && attempt === 1 && t.work(150 * SECOND)
    t.deploy({ ...FREQUENT, retries: 1, retryDelayMs: MINUTE, maxHoldMs: 2 * MINUTE })
    await t.requestAt(minute * MINUTE)
    await t.until(9 * MINUTE)
    expect([timeline().length, timeline()[1], t.mostActive]).toEqual([3, tick, 1])
  })

  it('lets it stop although another request has followed it at once', async () => {
    t.job = () => t.calls.length === 1 && t.work(150 * SECOND)
    t.deploy({ ...FREQUENT, retries: 1, retryDelayMs: MINUTE, maxHoldMs: 2 * MINUTE })
    await t.requestAt(4 * MINUTE)
    await t.requestAt(5.5 * MINUTE)
    await t.until(9 * MINUTE)
    expect(timeline().slice(0, 3)).toEqual(['x4/1@4', 'x5/1@6', '5/1@7'])
  })

  it('does not let a series of hung requests hold back every tick', async () => {
    t.job = ({ manual, attempt }) =>
      manual && attempt === 1 && t.clock.now() % (5 * MINUTE) < 2 * MINUTE && t.work(40 * SECOND)
    t.deploy({ ...FREQUENT, retries: 1, retryDelayMs: 10 * MINUTE, maxHoldMs: 30 * SECOND })
    for (let minute = 1; minute < 60; minute += 2.5) await t.requestAt(minute * MINUTE)
    expect(t.calls.filter(({ manual }) => !manual).length).toBeGreaterThanOrEqual(8)
  })

  it('does not keep a trigger from running its tick', async () => {
    const first = t.deploy(SLOW_RETRY)
    await t.requestAt(MINUTE)
    await t.until(2 * MINUTE)
    await first.close()
    await t.until(5 * MINUTE)
    expect(await runTick(t.machine(), 'job', FREQUENT, () => {})).toMatchObject({ ran: true })
    expect((await t.report()).pendingRetries).toHaveLength(1)
  })

  it('can be cancelled after a tick has passed it', async () => {
    t.deploy(SLOW_RETRY)
    await t.requestAt(MINUTE)
    await t.until(6 * MINUTE)
    expect(await t.observer.cancelPendingRuns('job')).toEqual({ status: 'cancelled' })
    await t.until(16 * MINUTE)
    expect(t.calls.filter(({ manual }) => manual)).toHaveLength(1)
  })
})

it('holds ticks back for the retry of a rerun, which is an attempt at an earlier tick', async () => {
  failIf(({ tick, attempt }) => tick.getTime() === 5 * MINUTE && attempt < 3)
  t.deploy({ ...FREQUENT, retries: 2, retryDelayMs: 6 * MINUTE })
  await t.until(6 * MINUTE)
  await t.observer.runJob('job', { retryFailed: true, timeoutMs: 0 })
  await t.until(14 * MINUTE)
  expect(timeline().join(' ')).toBe('5/1@5 x5/2@6 x5/3@12 10/1@12')
})

it('runs a tick that passed during a request, if a new process starts the next request', async () => {
  t.job = () => t.work(2 * MINUTE)
  const old = t.deploy(HOURLY)
  await t.requestAt(HOUR - MINUTE)
  await t.requestAt(HOUR + 10 * SECOND)
  await t.until(HOUR + 20 * SECOND)
  t.deploy(HOURLY)
  void old.close({ finishMs: 5 * MINUTE })
  await t.until(HOUR + 10 * MINUTE)
  expect(t.ticks).toEqual([HOUR])
})

describe('a full history', () => {
  it('keeps the failure of a tick while earlier requests are retried', async () => {
    t.job = ({ manual, attempt }) => {
      if (!manual) throw new NonRetryableError('Bad input.')
      if (attempt === 1) throw new Error('The service is down.')
    }
    t.deploy({ ...HOURLY, retries: 1, retryDelayMs: 10 * MINUTE })
    for (let count = 0; count < 19; count++) await t.requestAt(55 * MINUTE + count * 10 * SECOND)
    await t.until(80 * MINUTE)
    expect(await t.report()).toMatchObject({ failed: true, failedTick: HOUR })
  })

  it('keeps the retry of a tick among 36 failed requests, and reports those that it drops', async () => {
    failIf(() => t.clock.now() < HOUR + 4 * MINUTE)
    t.deploy({ ...HOURLY, retries: 3, retryDelayMs: 5 * MINUTE })
    // An older extra run must not take the tick's place.
    await t.requestAt(HOUR - MINUTE)
    for (let count = 1; count <= 35; count++) {
      await t.requestAt(HOUR + count * 5 * SECOND)
      expect((await t.report()).runs.length).toBeLessThanOrEqual(20)
    }
    await t.until(2 * HOUR + MINUTE)
    const { failed, pendingRetries, skipped } = await t.report()
    expect([t.ticks, failed, pendingRetries]).toEqual([[HOUR, HOUR, 2 * HOUR], false, []])
    const retried = t.calls.filter(({ manual, attempt }) => manual && attempt === 2)
    const dropped = skipped.filter(({ reason, attempt }) => reason === 'missed' && attempt === 2)
    const accounted = [...retried.map(({ tick }) => tick), ...dropped.map(({ to }) => to)]
    expect([accounted.length, new Set(accounted).size]).toEqual([36, 36])
    expect(t.warnings).toEqual(Array(10).fill(expect.stringContaining('will not be retried')))
    expect(new Set(t.warnings).size).toBe(10)
    expectNoRepeats()
  })

  it('does not let hung requests hold ticks back again and again', async () => {
    t.job = ({ manual, attempt }) => {
      if (!manual || attempt > 1) return
      if (t.calls.filter((call) => call.manual).length % 8 === 0) return t.work(6 * SECOND)
      throw new Error('The service is down.')
    }
    t.deploy({ everyMs: MINUTE, retries: 1, retryDelayMs: 10 * MINUTE, maxHoldMs: 5 * SECOND })
    for (let count = 1; count < 180; count++) await t.requestAt(count * 10 * SECOND + SECOND)
    const ticks = t.calls.filter(({ manual, at }) => !manual && at > 15 * MINUTE)
    expect(ticks.length).toBeGreaterThanOrEqual(12)
  })
})

it('publishes a range of missed ticks once, although a request splits it', async () => {
  const skips: unknown[] = []
  const listener = (event: unknown): void => {
    const { outcome, tick } = event as { outcome: string; tick: number }
    if (outcome === 'skipped') skips.push(tick)
  }
  subscribe('holdfast:job', listener)
  onTestFinished(() => void unsubscribe('holdfast:job', listener))
  await storeHistory(t.observer, 'job', { nextTick: MINUTE })
  await t.until(2.5 * MINUTE)
  await t.observer.requestTick('job', { timeoutMs: 0 }, { selector: () => 2 * MINUTE })
  await t.until(4.5 * MINUTE)
  await t.runUntil(4.9 * MINUTE, { everyMs: MINUTE, catchUp: true })
  expect([(await t.report()).skipped.length, skips]).toEqual([2, [3 * MINUTE]])
})
