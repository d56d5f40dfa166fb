import { getEventListeners } from 'node:events'
import {
  type Clock,
  EngineError,
  type Holdfast,
  type LeaseLostError,
  UnsupportedError,
} from 'holdfast'
import { type JobRunContext, type RunTickOptions, runTick, schedule } from 'holdfast/schedule'
import { beforeEach, expect, it, vi } from 'vitest'
import { historyOf, runOf } from '../../../test/support/jobs/job-history.ts'
import { JobCluster, records, warningsOf } from '../../../test/support/jobs/jobs.ts'
import { writeJobHistory } from '../../../test/support/jobs/write-history.ts'
import { watch } from '../../../test/support/simulation/rig.ts'

const HOURLY = { cron: '0 * * * *' }
const HOUR = 3600

let cluster: JobCluster
let operator: Holdfast
/** As "tick in hours/attempt". */
let calls: string[]
let behavior: (context: JobRunContext) => unknown

const until = (seconds: number) => cluster.clock.advance(seconds * 1000 - cluster.clock.now())
const problems = async () => (await operator.status()).problems.map(({ type }) => type)
const job = (context: JobRunContext) => {
  const { tick, attempt } = context
  calls.push(`${tick.getTime() % 1000 ? 'request' : tick.getTime() / 1000 / HOUR}/${attempt}`)
  return behavior(context)
}
const start = (options: RunTickOptions & { cron?: string } = {}, holdfast = cluster.machine()) =>
  watch(runTick(holdfast, 'job', { ...HOURLY, ...options }, job))

/** Resolves to "ran", the reason for a skip, or the error's message. */
async function callAt(seconds: number, options?: Parameters<typeof start>[0]) {
  await until(seconds)
  const call = start(options)
  await cluster.clock.advance(0)
  while (!call.settled) await cluster.clock.advance(1000)
  if (call.value === undefined) return (call.error as Error).message
  return call.value.ran ? 'ran' : call.value.reason
}

beforeEach(() => {
  cluster = new JobCluster()
  operator = cluster.observer
  calls = []
  behavior = () => 7
})

it('runs a tick once for early, punctual and late callers', async () => {
  await until(2 * HOUR - 8)
  const early = [start(), start()]
  await until(2 * HOUR - 0.001)
  expect(calls).toEqual([])
  await until(2 * HOUR + 1)
  expect(early.map(({ value }) => value)).toMatchObject([
    { ran: true, value: 7, tick: new Date(2 * HOUR * 1000) },
    { ran: false, reason: 'already-ran', lastRun: { external: true } },
  ])
  expect(await callAt(3 * HOUR - 60)).toBe('already-ran')
  expect([await callAt(3 * HOUR + 1800), calls]).toEqual(['ran', ['2/1', '3/1']])
})

it('fails if the job returns a generator', async () => {
  behavior = function* () {}
  expect(await callAt(HOUR)).toMatch(/returned a generator/)
  expect((await cluster.report()).runs).toMatchObject([{ outcome: 'failed' }])
  expect(calls).toEqual(['1/1'])
})

it('warns if the job returns an open stream', async () => {
  const log: string[] = []
  behavior = () => new ReadableStream()
  await until(HOUR)
  const call = start({}, warningsOf(cluster.machine(), log))
  await until(HOUR + 1)
  expect([call.value?.ran, log]).toEqual([true, [expect.stringMatching(/^unfinished-result/)]])
})

it('stores the start deadline of a call that has one', async () => {
  await callAt(HOUR)
  await callAt(2 * HOUR, { startDeadlineMs: 60_000 })
  const { runs } = await cluster.report()
  expect(runs.map((run) => run.startDeadlineMs)).toEqual([60_000, undefined])
})

it('sends nothing between calls', async () => {
  const holdfast = cluster.machine()
  await until(HOUR).then(() => start({}, holdfast))
  await until(HOUR + 1)
  const read = vi.spyOn(records(holdfast), 'read')
  await until(5 * HOUR)
  expect([calls, read.mock.calls]).toEqual([['1/1'], []])
})

it('is not overdue between uneven ticks, but is once a call is missing', async () => {
  // The Unix epoch is a Thursday.
  const options = { cron: '0 2 * * 1-5' }
  expect(await callAt(26 * HOUR, options)).toBe('ran')
  await until(98 * HOUR)
  expect(await problems()).toEqual([])
  await until(99 * HOUR)
  expect(await problems()).toEqual(['job-overdue'])
})

it('reruns a failed tick only on request, and still runs the next tick', async () => {
  behavior = ({ attempt }) => attempt === 1 && Promise.reject(new Error('no disk'))
  expect(await callAt(HOUR)).toBe('no disk')
  expect([await callAt(HOUR + 5), await problems()]).toEqual(['already-ran', ['job-failed']])
  expect(await callAt(2 * HOUR - 60, { retryFailed: true })).toBe('ran')
  expect(await callAt(2 * HOUR - 30, { retryFailed: true })).toBe('already-ran')
  expect(await callAt(2 * HOUR, { retryFailed: true })).toBe('no disk')
  expect(calls).toEqual(['1/1', '1/2', '2/1'])
})

it('runs a tick whose own call gave up during a rerun', async () => {
  behavior = () => Promise.reject(new Error('no disk'))
  await callAt(HOUR)
  behavior = () => cluster.work(120_000)
  await until(2 * HOUR - 60)
  const rerun = start({ retryFailed: true })
  expect(await callAt(2 * HOUR)).toBe('overlap')
  await until(2 * HOUR + 200)
  expect([calls, rerun.value?.ran, await problems()]).toEqual([['1/1', '1/2', '2/1'], true, []])
})

it('records a tick that passes during a first attempt as an overlap', async () => {
  behavior = () => cluster.work(4000_000)
  await until(HOUR).then(() => start({ ttlMs: 100_000 }))
  expect(await callAt(2 * HOUR)).toBe('overlap')
  await until(2.5 * HOUR)
  expect(await cluster.report()).toMatchObject({ overdue: false, skipped: [{ reason: 'overlap' }] })
})

it('outlasts the lease of a killed run', async () => {
  behavior = () => new Promise(() => {})
  const plan = [{ fromMs: (2 * HOUR - 1) * 1000, untilMs: 1e12, refuse: 1 }]
  await until(2 * HOUR - 20).then(() => start({}, cluster.machine({ plan })))
  await until(2 * HOUR - 1)
  behavior = () => {}
  expect([await callAt(2 * HOUR), calls]).toEqual(['ran', ['1/1', '2/1']])
})

it('obeys a pause, and serves a request after the tick', async () => {
  await callAt(HOUR)
  await operator.pauseJob('job')
  expect(await callAt(2 * HOUR)).toBe('paused')
  await until(2 * HOUR + 5).then(() => operator.resumeJob('job'))
  expect(await callAt(2 * HOUR + 10)).toBe('paused')
  await operator.runJob('job', { timeoutMs: 0 })
  expect([await callAt(3 * HOUR), calls]).toEqual(['ran', ['1/1', '3/1', 'request/1']])
})

it('leaves a problem if it is late or the mutex is taken', async () => {
  await callAt(HOUR)
  expect(await callAt(2 * HOUR + 100, { startDeadlineMs: 60_000 })).toBe('late')
  expect(await problems()).toEqual(['job-overdue'])
  await until(3 * HOUR).then(() => operator.mutex('job').acquire())
  expect([await callAt(3 * HOUR), calls]).toEqual(['locked', ['1/1']])
})

it('runs the first tick of a changed expression', async () => {
  await callAt(HOUR)
  expect(await callAt(1.5 * HOUR, { cron: '30 * * * *' })).toBe('ran')
  expect([calls, await problems()]).toEqual([['1/1', '1.5/1'], []])
})

it('repeats no tick while a job moves from oncePer, and on to schedule', async () => {
  await until(HOUR - 2)
  await writeJobHistory(operator, 'job', { oncePerMs: HOUR * 1000 })
  expect(await callAt(HOUR)).toBe('already-ran')
  expect(await callAt(2 * HOUR)).toBe('ran')
  schedule(cluster.machine(), 'job', { ...HOURLY, catchUp: true }, job)
  expect(await callAt(3 * HOUR + 1)).toBe('already-ran')
  expect(calls).toEqual(['2/1', '3/1'])
})

it('waits for its job after the lease is lost, and rejects with the loss', async () => {
  behavior = () => cluster.work(5000)
  await until(HOUR)
  const call = start({ ttlMs: 1000 })
  await until(HOUR + 0.1).then(() => operator.forceRelease('job'))
  await until(HOUR + 4)
  expect(call.settled).toBe(false)
  await until(HOUR + 6)
  expect(call.error).toMatchObject({ code: 'HOLDFAST_LEASE_LOST' })
})

it.each([
  ['returns', () => 7, [true, 7]],
  ['stops on its signal', ({ signal }) => signal.throwIfAborted(), [false, undefined]],
  ['throws', () => Promise.reject(new Error('failed')), [false, undefined]],
  ['hangs', () => new Promise(() => {}), [false, undefined]],
] as [string, typeof behavior, unknown[]][])(
  'reports whether a job has completed if it %s after its lease is lost',
  async (_, end, expected) => {
    behavior = (context) => cluster.work(1500).then(() => end(context))
    await until(HOUR)
    const call = start({ maxHoldMs: 1000 })
    await until(HOUR + 4)
    const { reason, completed, result } = call.error as LeaseLostError
    expect([reason, completed, result]).toEqual(['overdue', ...expected])
  },
)

it('does not report an interrupted tick as completed because a later run returns', async () => {
  behavior = ({ manual, signal }) =>
    manual || cluster.work(1500).then(() => signal.throwIfAborted())
  await until(HOUR)
  const call = start({ maxHoldMs: 1000 })
  await until(HOUR + 0.5).then(() => operator.runJob('job', { timeoutMs: 0 }))
  await until(HOUR + 4)
  expect([call.error, calls]).toMatchObject([{ completed: false }, ['1/1', 'request/1']])
})

it('does not report a job as completed because a nested run has completed', async () => {
  const holdfast = cluster.machine()
  behavior = () => holdfast.mutex('step', { maxHoldMs: 1000 }).run(() => cluster.work(1500))
  await until(HOUR)
  const call = start({}, holdfast)
  await until(HOUR + 4)
  expect(call.error).toMatchObject({ lock: 'step', completed: false, cause: { completed: true } })
})

it('rejects when maxHoldMs ends a hung job, and starts nothing beside it', async () => {
  behavior = () => new Promise(() => {})
  await until(HOUR)
  const call = start({ maxHoldMs: 1000 })
  await until(HOUR + 0.5).then(() => operator.runJob('job', { timeoutMs: 0 }))
  await until(HOUR + 4)
  expect([call.error, calls]).toMatchObject([{ code: 'HOLDFAST_LEASE_LOST' }, ['1/1']])
  expect((await cluster.report()).runs).toMatchObject([{ outcome: 'interrupted' }])
})

it.each([
  [8, undefined, ['1/1']],
  [50, 60_000, ['1/1']],
  [50, 20_000, []],
])('retries through an outage of %i s until the timeout %s', async (seconds, timeoutMs, ran) => {
  const plan = [{ untilMs: (HOUR + seconds) * 1000, refuse: 1 }]
  await until(HOUR)
  const call = start({ timeoutMs }, cluster.machine({ plan }))
  await until(HOUR + 100)
  expect([calls, call.error instanceof EngineError]).toEqual([ran, ran.length === 0])
})

it('rejects if it has run a retry, and cannot reach the engine for its own tick', async () => {
  const options = { ...HOURLY, retries: 1, retryDelayMs: 60_000, onError: () => {} }
  const scheduled = schedule(cluster.machine(), 'job', options, () => Promise.reject(new Error()))
  await until(HOUR + 1).then(() => scheduled.stop())
  await until(2 * HOUR)
  behavior = () => cluster.work(2000)
  const plan = [{ fromMs: (2 * HOUR + 1) * 1000, refuse: 1 }]
  const call = start({ ttlMs: 100_000, timeoutMs: 0 }, cluster.machine({ plan }))
  await until(2 * HOUR + 300)
  expect([calls, call.error]).toEqual([['1/2'], expect.any(EngineError)])
})

it('resolves to the value of its job at once if the engine fails after the run', async () => {
  const holdfast = cluster.machine({
    plan: [{ fromMs: HOUR * 1000 + 1, refuse: 1, operations: ['inspect'] }],
  })
  behavior = () => cluster.work(1000).then(() => 7)
  await until(HOUR)
  const call = start({ timeoutMs: 600_000 }, holdfast)
  await until(HOUR + 60)
  expect(call.value).toMatchObject({ ran: true, value: 7 })
})

it('rejects if its tick has run elsewhere, and the engine fails before it serves a request', async () => {
  await callAt(HOUR).then(() => operator.runJob('job', { timeoutMs: 0 }))
  const call = start(
    { timeoutMs: 0 },
    cluster.machine({ plan: [{ refuse: 1, operations: ['acquire'] }] }),
  )
  await until(HOUR + 60)
  expect([calls, call.error]).toEqual([['1/1'], expect.any(EngineError)])
})

it('skips a tick that passed during a run which ended before the call', async () => {
  const run = runOf(HOUR * 1000, { durationMs: (HOUR + 5) * 1000 })
  const timing = {
    schedule: { ...HOURLY, timezone: 'UTC' },
    cursor: run.tick,
    nextTick: 2 * run.tick,
  }
  await cluster.overwrite('job', JSON.stringify(historyOf([run], timing)))
  expect([await callAt(2 * HOUR + 10), calls]).toEqual(['overlap', []])
})

it('does not retry an error that lasts', async () => {
  const holdfast = cluster.machine()
  const details = { engine: 'test', operation: 'read', problem: 'no access' }
  const error = new EngineError({ ...details, outcome: 'none', transient: false })
  vi.spyOn(records(holdfast), 'read').mockRejectedValue(error)
  await until(HOUR)
  const call = start({ timeoutMs: 600_000 }, holdfast)
  await until(HOUR + 1)
  expect(call.error).toBeInstanceOf(EngineError)
})

it('waits for a taken mutex until its timeout, with few attempts', async () => {
  const holdfast = cluster.machine()
  const acquire = vi.spyOn(holdfast.engine, 'acquire')
  await until(HOUR).then(() => operator.mutex('job').acquire())
  const call = start({ timeoutMs: 60_000 }, holdfast)
  await until(HOUR + 59)
  expect(call.settled).toBe(false)
  await until(HOUR + 70)
  expect(call.value).toStrictEqual({ ran: false, reason: 'locked' })
  expect(acquire.mock.calls.length).toBeLessThan(300)
})

it('does not wait for the mutex only to record a skip', async () => {
  await callAt(HOUR).then(() => operator.pauseJob('job'))
  await until(2 * HOUR).then(() => operator.mutex('job').acquire())
  const call = start({ timeoutMs: 60_000 })
  await until(2 * HOUR + 1)
  expect(call.value).toMatchObject({ reason: 'paused', lastRun: { tick: HOUR * 1000 } })
})

it('is not due before the first tick of its timing', async () => {
  expect(await callAt(HOUR, { cron: '0 0 1 6 *' })).toBe('not-due')
})

it.each([
  ['overlap', 'overlap'],
  ['changed', 'not-due'],
  ['missed', 'already-ran'],
  ['a reason of a later version', 'not-due'],
])('reports a tick that is stored as skipped for %s', async (reason, expected) => {
  const range = (hours: number, why: string) => ({
    from: hours * 3.6e6,
    to: hours * 3.6e6,
    reason: why,
  })
  const skipped = [range(3, 'late'), range(1, 'paused'), range(2, reason)]
  const timing = { ...HOURLY, timezone: 'UTC' }
  const history = { revision: 1, schedule: timing, cursor: 2 * 3.6e6, nextTick: 3 * 3.6e6 }
  await cluster.overwrite('job', JSON.stringify({ ...history, runs: [], skipped }))
  expect(await callAt(2 * HOUR + 5)).toBe(expected)
})

it('reports a tick that has run as such after its start deadline', async () => {
  await callAt(HOUR)
  expect(await callAt(HOUR + 100, { startDeadlineMs: 60_000 })).toBe('already-ran')
})

it('resolves to the value of the last request if its tick has already run', async () => {
  await callAt(HOUR)
  await until(HOUR + 0.5).then(() => operator.runJob('job', { timeoutMs: 0 }))
  behavior = () => cluster.work(2000).then(() => calls.length)
  await until(HOUR + 10)
  const call = start()
  await until(HOUR + 11.5).then(() => operator.runJob('job', { timeoutMs: 0 }))
  await until(HOUR + 20)
  expect([calls, call.value?.value]).toEqual([['1/1', 'request/1', 'request/1'], 3])
})

it('leaves no listener on its signal, and no timer', async () => {
  const { signal } = new AbortController()
  expect(await callAt(HOUR, { signal, maxHoldMs: 600_000 })).toBe('ran')
  await until(HOUR + 60)
  expect([getEventListeners(signal, 'abort'), cluster.clock.timers]).toEqual([[], 0])
})

it('runs its tick before a requested rerun, and resolves to the value of the tick', async () => {
  behavior = () => Promise.reject(new Error('no disk'))
  await callAt(HOUR)
  await operator.runJob('job', { retryFailed: true, timeoutMs: 0 })
  behavior = ({ manual }) => cluster.work(120_000).then(() => manual)
  await until(2 * HOUR)
  const call = start({ startDeadlineMs: 60_000 })
  await until(2 * HOUR + 300)
  expect([calls, await problems()]).toEqual([['1/1', '2/1', '1/2'], []])
  expect(call.value).toEqual({ ran: true, value: false, tick: new Date(2 * HOUR * 1000) })
})

it('leaves no problem if its first call is past the deadline of an older tick', async () => {
  expect(await callAt(HOUR + 600, { startDeadlineMs: 60_000 })).toBe('late')
  await until(2 * HOUR - 1)
  expect(await cluster.report()).toMatchObject({ overdue: false, skipped: [], runs: [] })
  expect(await callAt(2 * HOUR, { startDeadlineMs: 60_000 })).toBe('ran')
})

it('does not rerun a failed tick after its start deadline', async () => {
  const options = { retryFailed: true, startDeadlineMs: 60_000 }
  behavior = () => Promise.reject(new Error('no disk'))
  await callAt(HOUR, options)
  expect(await callAt(HOUR + 50, options)).toBe('no disk')
  expect(await callAt(HOUR + 70, options)).toBe('late')
  expect([await callAt(2 * HOUR + 70, options), calls]).toEqual(['late', ['1/1', '1/2']])
})

it.each([
  [{}, 'ran', []],
  [{ startDeadlineMs: 10_000 }, 'late', [{ reason: 'overlap' }]],
])('waits with %j for the previous run until its timeout', async (options, result, skipped) => {
  behavior = ({ tick }) => tick.getTime() === HOUR * 1000 && cluster.work((HOUR + 30) * 1000)
  await until(HOUR).then(() => start({ ttlMs: 100_000 }))
  expect(await callAt(2 * HOUR, { ...options, timeoutMs: 60_000 })).toBe(result)
  await until(2 * HOUR + 100)
  expect(await cluster.report()).toMatchObject({ overdue: false, skipped })
})

it('leaves a tick that follows its run to the next call', async () => {
  behavior = () => cluster.work(HOUR * 1000 - 500)
  await until(HOUR)
  const holdfast = cluster.machine()
  const write = records(holdfast).write.bind(records(holdfast))
  start({ ttlMs: 100_000 }, holdfast)
  await until(HOUR + 1)
  vi.spyOn(records(holdfast), 'write').mockImplementation((...args) =>
    cluster.work(1000).then(() => write(...args)),
  )
  await until(2 * HOUR + 30)
  expect(calls).toEqual(['1/1'])
})

it.each([
  [60_000, [105, 172, 225, 295, 359], [60, 120, 180, 240, 360]],
  [10_000, [21], [20]],
])('gives each late call its own tick, every %i ms', async (everyMs, times, expected) => {
  const ticks: number[] = []
  for (const time of times) {
    await until(time)
    watch(runTick(cluster.machine(), 'job', { everyMs }, ({ tick }) => ticks.push(+tick / 1000)))
    await until(time + 2)
  }
  expect(ticks).toEqual(expected)
})

it('does not repeat a yearly tick after 90 days', async () => {
  expect(await callAt(365 * 24 * HOUR, { cron: '@yearly' })).toBe('ran')
  expect(await callAt(465 * 24 * HOUR, { cron: '@yearly' })).toBe('already-ran')
})

it('waits through a recovery pause that is longer than its timeout', async () => {
  const holdfast = cluster.machine()
  const acquire = holdfast.engine.acquire.bind(holdfast.engine)
  vi.spyOn(holdfast.engine, 'acquire').mockImplementation(async (...args) => {
    const remainingMs = (HOUR + 30) * 1000 - cluster.clock.now()
    if (remainingMs <= 0) return await acquire(...args)
    return { state: 'absent', recovery: { remainingMs, scope: 'server' } }
  })
  await until(HOUR).then(() => start({ timeoutMs: 5000 }, holdfast))
  await until(HOUR + 29)
  expect(calls).toEqual([])
  await until(HOUR + 40)
  expect(calls).toEqual(['1/1'])
})

it('keeps the newest 20 skips', async () => {
  for (let hour = 0; hour <= 22; hour++) await callAt(hour * HOUR + 100, { startDeadlineMs: 1000 })
  const skips = (await cluster.report()).skipped.map(({ to }) => to / 1000 / HOUR)
  expect(skips).toEqual(Array.from({ length: 20 }, (_, index) => 22 - index))
})

it("is healthy after a success, although ticks were missed while the engine's clock was ahead", async () => {
  await callAt(HOUR)
  cluster.offsetMs = 30 * 24 * HOUR * 1000
  await callAt(2 * HOUR)
  cluster.offsetMs = 0
  expect([await callAt(3 * HOUR - 1), await callAt(4 * HOUR)]).toContain('ran')
  expect(await problems()).toEqual([])
})

it('stops waiting when its signal aborts or the Holdfast closes', async () => {
  const [holdfast, controller] = [cluster.machine(), new AbortController()]
  await until(HOUR * 2 - 5)
  const [closed, aborted] = [start({}, holdfast), start({ signal: controller.signal })]
  await until(HOUR * 2 - 4).then(() => holdfast.close())
  controller.abort(new Error('enough'))
  await until(HOUR * 2 + 1)
  expect([closed.error, aborted.error]).toMatchObject([
    { code: 'HOLDFAST_CLOSED' },
    { message: 'enough' },
  ])
  expect(calls).toEqual([])
})

it('rejects invalid calls', async () => {
  const call = (options: object, holdfast = operator) =>
    runTick(holdfast, 'job', options as never, job)
  await expect(call({ manual: true })).rejects.toThrow('needs cron or everyMs')
  for (const cron of ['TZ=UTC 0 2 * * *', 'CRON_TZ=Asia/Tokyo @daily']) {
    await expect(call({ cron })).rejects.toThrow('set the zone separately')
  }
  for (const cron of ['@every 90m', '*/90 * * * *', '0 */48 * * *', 'rate(5 minutes)']) {
    await expect(call({ cron })).rejects.toHaveProperty(
      'cause.message',
      expect.stringContaining('pass everyMs'),
    )
  }
  await expect(call({ cron: 'nightly' })).rejects.toThrow('cron must be')
  await expect(call({ ...HOURLY, retryFailed: 1 })).rejects.toThrow('retryFailed must be')
  await expect(call(HOURLY, cluster.machineWithoutRecords())).rejects.toThrow(UnsupportedError)
})

it('reports and reruns a failed tick although an older request then succeeds', async () => {
  await callAt(HOUR)
  await until(HOUR + 600.5)
  watch(operator.runJob('job'))
  behavior = ({ manual }) => (manual ? 7 : Promise.reject(new Error('no disk')))
  expect(await callAt(2 * HOUR)).toBe('no disk')
  expect(await problems()).toEqual(['job-failed'])
  expect(await callAt(2 * HOUR + 60, { retryFailed: true })).toBe('ran')
  expect([calls, await problems()]).toEqual([['1/1', '2/1', 'request/1', '2/2'], []])
})

it('lets a job clean up after maxHoldMs', async () => {
  let hasCleanedUp = false
  behavior = async ({ signal }) => {
    await cluster.work(HOUR * 1000, signal).catch(() => cluster.work(1500))
    hasCleanedUp = true
  }
  expect(await callAt(HOUR, { maxHoldMs: 60_000 })).toContain('maxHoldMs')
  expect(hasCleanedUp).toBe(true)
})

it('does not keep a closed process alive until maxHoldMs', async () => {
  behavior = () => new Promise(() => {})
  const holdfast = cluster.machine()
  await until(HOUR)
  start({ maxHoldMs: 600_000 }, holdfast)
  await until(HOUR + 5)
  const setTimer = vi.spyOn(cluster.clock as Clock, 'setTimer')
  void holdfast.close({ finishMs: 1000 })
  await until(HOUR + 10)
  const long = setTimer.mock.calls.filter(([, delayMs]) => delayMs > 60_000)
  expect(long.map(([, , keepsAlive]) => keepsAlive === true)).toEqual([false])
})

/** Stores a failure of the first tick, for which `schedule` has left a retry. */
function storePendingRetry(): Promise<void> {
  const run = runOf(HOUR * 1000, { outcome: 'failed', retries: 1, retryDelayMs: 5000 })
  const timing = { ...HOURLY, timezone: 'UTC' }
  const history = historyOf([run], { schedule: timing, cursor: run.tick, nextTick: 2 * run.tick })
  return cluster.overwrite('job', JSON.stringify(history))
}

it('runs its tick after giving up a retry that is past the start deadline', async () => {
  await storePendingRetry()
  expect(await callAt(2 * HOUR, { startDeadlineMs: 60_000 })).toBe('ran')
  expect(calls).toEqual(['2/1'])
})

it('runs a retry of its tick that becomes due while it serves a request', async () => {
  await until(HOUR + 1.5).then(storePendingRetry)
  await operator.runJob('job', { timeoutMs: 0 })
  behavior = () => cluster.work(6000)
  expect(await callAt(HOUR + 2)).toBe('ran')
  expect(calls).toEqual(['request/1', '1/2'])
})

it('does not wait for the next tick if its run ends just before it', async () => {
  behavior = () => cluster.work(9500)
  await until(10)
  const call = watch(runTick(cluster.machine(), 'job', { everyMs: 10_000 }, job))
  await until(19.6)
  expect(call.value).toMatchObject({ ran: true, tick: new Date(10_000) })
})

it('runs the latest tick if the mutex was taken until after that tick', async () => {
  const lease = await operator.mutex('job').acquire()
  await until(10)
  const options = { everyMs: 10_000, timeoutMs: 60_000 }
  const call = watch(runTick(cluster.machine(), 'job', options, job))
  await until(21).then(() => lease.release())
  await until(23)
  expect(call.value).toMatchObject({ ran: true, tick: new Date(20_000) })
})

it("skips its tick if another process's run lasts past a later tick", async () => {
  const options = { everyMs: 10_000, timeoutMs: 60_000 }
  await until(10)
  watch(runTick(cluster.machine(), 'job', options, () => cluster.work(21_000)))
  await until(20)
  const call = watch(runTick(cluster.machine(), 'job', options, job))
  await until(36)
  expect(call.value).toMatchObject({ ran: false, reason: 'overlap' })
})

it.each([22_100, 22_300, 22_500, 22_700, 23_000, 24_000])(
  'runs the tick of the newer of two calls that wait for a run of %i ms',
  async (durationMs) => {
    behavior = () => calls.length === 1 && cluster.work(durationMs)
    const started = []
    for (const seconds of [10, 20, 30]) {
      await until(seconds)
      const options = { everyMs: 10_000, timeoutMs: 60_000 }
      started.push(watch(runTick(cluster.machine(), 'job', options, job)))
    }
    await until(39)
    expect(started.map(({ value }) => value)).toMatchObject([
      { ran: true, tick: new Date(10_000) },
      { ran: false },
      { ran: true, tick: new Date(30_000) },
    ])
    expect(calls).toHaveLength(2)
  },
)

const PATIENT = { everyMs: 10_000, timeoutMs: 60_000 }

it('stores the skip of its own tick at once if it arrives just after a long run', async () => {
  behavior = () => cluster.work(11_000)
  await until(10)
  watch(runTick(cluster.machine(), 'job', PATIENT, job))
  await until(21.5)
  const call = watch(runTick(cluster.machine(), 'job', PATIENT, job))
  await until(21.6)
  expect(call.value).toMatchObject({ ran: false, reason: 'overlap' })
  expect((await cluster.report()).skipped).toMatchObject([{ reason: 'overlap' }])
  await until(24)
})

it('lets a waiting call run its tick before a request that came during the run', async () => {
  behavior = () => calls.length === 1 && cluster.work(12_100)
  await until(10)
  const first = watch(runTick(cluster.machine(), 'job', PATIENT, job))
  await until(15.5)
  await operator.runJob('job', { timeoutMs: 0 })
  await until(20)
  const second = watch(runTick(cluster.machine(), 'job', PATIENT, job))
  await until(29)
  expect([first.value, second.value]).toMatchObject([
    { ran: true, tick: new Date(10_000) },
    { ran: true, tick: new Date(20_000) },
  ])
  expect((await cluster.report()).runs.map(({ manual }) => manual)).toEqual([true, false, false])
})

it('lets only one waiting call go before a request if every run overlaps a tick', async () => {
  behavior = () => cluster.work(12_100)
  await until(10)
  watch(runTick(cluster.machine(), 'job', PATIENT, job))
  await until(15.5)
  await operator.runJob('job', { timeoutMs: 0 })
  for (const seconds of [20, 30]) {
    await until(seconds)
    watch(runTick(cluster.machine(), 'job', PATIENT, job))
  }
  await until(100)
  expect((await cluster.report()).runs.map(({ manual }) => manual)).toEqual([true, false, false])
})

it('runs a request after a long run if no call comes for the tick that it overlapped', async () => {
  behavior = () => calls.length === 1 && cluster.work(12_100)
  await until(10)
  const call = watch(runTick(cluster.machine(), 'job', PATIENT, job))
  await until(15.5)
  await operator.runJob('job', { timeoutMs: 0 })
  await until(25)
  expect(call.value).toMatchObject({ ran: true, tick: new Date(10_000) })
  expect(await cluster.report()).toMatchObject({
    runs: [{ manual: true }, { manual: false }],
    skipped: [{ reason: 'overlap' }],
  })
})

it("reruns another call's failed run after waiting for the call of a later tick", async () => {
  behavior = () =>
    calls.length === 1 && cluster.work(12_100).then(() => Promise.reject(new Error('no disk')))
  await until(10)
  watch(runTick(cluster.machine(), 'job', PATIENT, job))
  await until(11)
  const call = watch(runTick(cluster.machine(), 'job', { ...PATIENT, retryFailed: true }, job))
  await until(24)
  expect(calls).toHaveLength(1)
  await until(26)
  expect(call.value).toMatchObject({ ran: true, tick: new Date(10_000) })
})

it("leaves a newer call's tick open if the run ends between a read and an acquire", async () => {
  behavior = () => calls.length === 1 && cluster.work(22_100)
  const older = cluster.machine()
  await until(10)
  watch(runTick(cluster.machine(), 'job', PATIENT, job))
  await until(20)
  watch(runTick(older, 'job', PATIENT, job))
  await until(30)
  const newer = watch(runTick(cluster.machine(), 'job', PATIENT, job))
  await until(30.5)
  const acquire = older.engine.acquire.bind(older.engine)
  const delayed = vi.spyOn(older.engine, 'acquire').mockImplementationOnce(async (...args) => {
    await cluster.work(32_101 - cluster.clock.now())
    return await acquire(...args)
  })
  await until(32)
  expect(delayed).toHaveBeenCalledOnce()
  await until(39)
  expect(newer.value).toMatchObject({ ran: true, tick: new Date(30_000) })
})

it("returns after one wait although later calls' runs also overlap a tick", async () => {
  behavior = () => cluster.work(1510 - 10 * calls.length)
  const started = []
  for (const seconds of [1, 2, 3, 4, 5]) {
    await until(seconds)
    started.push(watch(runTick(cluster.machine(), 'job', { everyMs: 1000, timeoutMs: 0 }, job)))
  }
  expect(started[0]?.value).toMatchObject({ ran: true, tick: new Date(1000) })
  await until(10)
  expect((await cluster.report()).runs).toHaveLength(3)
})

it('starts its timeout for a taken mutex again after a recovery pause', async () => {
  const holdfast = cluster.machine()
  const acquire = holdfast.engine.acquire.bind(holdfast.engine)
  await until(HOUR)
  const lease = await operator.mutex('job').acquire()
  start({ timeoutMs: 5000 }, holdfast)
  await until(HOUR + 1)
  vi.spyOn(holdfast.engine, 'acquire').mockImplementation(async (...args) => {
    const remainingMs = (HOUR + 10) * 1000 - cluster.clock.now()
    if (remainingMs <= 0) return await acquire(...args)
    return { state: 'absent', recovery: { remainingMs, scope: 'server' } }
  })
  await until(HOUR + 13).then(() => lease.release())
  await until(HOUR + 15)
  expect(calls).toEqual(['1/1'])
})

it('starts the job exactly at its start deadline', async () => {
  expect(await callAt(HOUR + 60, { startDeadlineMs: 60_000 })).toBe('ran')
})

it('passes no infinite delay to the clock if there is no maxHoldMs', async () => {
  const setTimer = vi.spyOn(cluster.clock as Clock, 'setTimer')
  expect(await callAt(HOUR)).toBe('ran')
  expect(setTimer.mock.calls.map(([, delayMs]) => delayMs)).not.toContain(Number.POSITIVE_INFINITY)
})

it("does not count a slow first reply as the trigger's delay", async () => {
  const log: string[] = []
  await callAt(HOUR)
  const holdfast = warningsOf(cluster.machine(), log)
  vi.spyOn(records(holdfast), 'read').mockImplementationOnce((...args) =>
    cluster.work(2000).then(() => records(operator).read(...args)),
  )
  await until(2 * HOUR + 26 * 60 - 1)
  const call = start({}, holdfast)
  await until(2 * HOUR + 26 * 60 + 2)
  expect(call.value).toMatchObject({ ran: true })
  expect(log).toEqual([])
})

it.each([
  ['does not warn', 'an earlier tick', 60_000, 60_000, 'overlap', []],
  ['warns', 'an earlier tick', 60_001, 60_000, 'overlap', [expect.stringMatching(/^job-overrun/)]],
  ['does not warn', 'its own tick', 60_001, 600_000, 'already-ran', []],
])(
  '%s if it is skipped behind a run of %s that has lasted %i ms',
  async (_, __, ageMs, everyMs, reason, warnings) => {
    const log: string[] = []
    const options = { everyMs, ttlMs: 300_000, timeoutMs: 0 }
    await until(HOUR)
    watch(runTick(warningsOf(cluster.machine(), []), 'job', options, () => new Promise(() => {})))
    await cluster.clock.advance(ageMs)
    const call = watch(runTick(warningsOf(cluster.machine(), log), 'job', options, job))
    await cluster.clock.advance(1000)
    expect(call.value).toMatchObject({ ran: false, reason })
    expect(log).toEqual(warnings)
  },
)
