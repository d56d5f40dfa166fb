import { type Holdfast, oncePer, UnsupportedError } from 'holdfast'
import { type JobRunContext, type RunTickOptions, runTick, schedule } from 'holdfast/schedule'
import { beforeEach, expect, it, vi } from 'vitest'
import { JobCluster, records } from '../../test/support/jobs.ts'
import { watch } from '../../test/support/rig.ts'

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

it('obeys a pause, and serves a request before the tick', async () => {
  await callAt(HOUR)
  await operator.pauseJob('job')
  expect(await callAt(2 * HOUR)).toBe('paused')
  await until(2 * HOUR + 5).then(() => operator.resumeJob('job'))
  expect(await callAt(2 * HOUR + 10)).toBe('paused')
  await operator.runJob('job', { timeoutMs: 0 })
  expect([await callAt(3 * HOUR), calls]).toEqual(['ran', ['1/1', 'request/1', '3/1']])
})

it('leaves a problem if it is late or the mutex is taken', async () => {
  expect(await callAt(HOUR + 100, { startDeadlineMs: 60_000 })).toBe('late')
  expect(await problems()).toEqual(['job-overdue'])
  await until(2 * HOUR).then(() => operator.mutex('job').acquire())
  expect([await callAt(2 * HOUR), calls]).toEqual(['locked', []])
})

it('runs the first tick of a changed expression', async () => {
  await callAt(HOUR)
  expect(await callAt(1.5 * HOUR, { cron: '30 * * * *' })).toBe('ran')
  expect([calls, await problems()]).toEqual([['1/1', '1.5/1'], []])
})

it('repeats no tick while a job moves from oncePer, and on to schedule', async () => {
  const old = () => oncePer(cluster.machine().mutex('job'), HOUR * 1000, () => calls.push('old'))
  await until(HOUR - 2).then(old)
  expect(await callAt(HOUR)).toBe('already-ran')
  expect(await callAt(2 * HOUR)).toBe('ran')
  expect(await old()).toEqual({ ran: false })
  schedule(cluster.machine(), 'job', { ...HOURLY, catchUp: true }, job)
  expect(await callAt(3 * HOUR + 1)).toBe('already-ran')
  expect(calls).toEqual(['old', '2/1', '3/1'])
})

it('waits for its job after the lease is lost, and rejects with the loss', async () => {
  behavior = () => cluster.work(5000)
  await until(HOUR)
  const call = start({ maxHoldMs: 1000 })
  await until(HOUR + 4)
  expect(call.settled).toBe(false)
  await until(HOUR + 6)
  expect(call.error).toMatchObject({ code: 'HOLDFAST_LEASE_LOST' })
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
  await expect(call({ cron: 'nightly' })).rejects.toThrow('cron must be')
  await expect(call({ ...HOURLY, retryFailed: 1 })).rejects.toThrow('retryFailed must be')
  await expect(call(HOURLY, cluster.machineWithoutRecords())).rejects.toThrow(UnsupportedError)
})
