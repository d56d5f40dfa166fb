import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { type JobTrace } from 'holdfast'
import { runTick, schedule } from 'holdfast/schedule'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { JobCluster } from '../../../test/support/jobs/jobs.ts'

const JOB = { engine: 'faulty memory', name: 'job' }
const MINUTE = { everyMs: 60_000, onError: () => {} }
const KILLED = { plan: [{ fromMs: 61_000, untilMs: 1e12, refuse: 1 }] }

let cluster: JobCluster
let traces: JobTrace[]
const listener = (trace: unknown) => void traces.push(trace as JobTrace)
const until = (seconds: number) => cluster.clock.advance(seconds * 1000 - cluster.clock.now())

beforeEach(() => {
  cluster = new JobCluster()
  traces = []
  subscribe('holdfast:job', listener)
})

afterEach(() => void unsubscribe('holdfast:job', listener))

it('publishes each run and skip once, however many processes see it', async () => {
  for (const _ of [1, 2, 3]) schedule(cluster.machine(), 'job', MINUTE, () => cluster.work(500))
  await until(61).then(() => cluster.observer.pauseJob('job'))
  await until(200)
  const run = { tick: 60_000, attempt: 1, manual: false, durationMs: 500 }
  expect(traces).toStrictEqual([
    { ...JOB, outcome: 'succeeded', ...run },
    { ...JOB, outcome: 'skipped', tick: 120_000, reason: 'paused' },
    { ...JOB, outcome: 'skipped', tick: 180_000, reason: 'paused' },
  ])
})

it('does not publish a skipped tick again with the next run', async () => {
  schedule(cluster.machine(), 'job', MINUTE, () => cluster.work(70_000))
  await until(255)
  expect(traces.map(({ outcome }) => outcome)).toEqual([
    'succeeded',
    'skipped',
    'succeeded',
    'skipped',
  ])
})

it('publishes a killed run from the process that finds it', async () => {
  schedule(cluster.machine(KILLED), 'job', MINUTE, () => new Promise(() => {}))
  await until(60.5)
  schedule(cluster.machine(), 'job', MINUTE, () => {})
  await until(100)
  expect(traces).toEqual([
    { ...JOB, outcome: 'interrupted', tick: 60_000, attempt: 1, manual: false },
  ])
})

it('publishes the runs of runTick', async () => {
  const job = () => Promise.reject(new Error('no disk'))
  await runTick(cluster.observer, 'job', { everyMs: 1000 }, job).catch(() => {})
  const run = { tick: 0, attempt: 1, manual: false, durationMs: 0 }
  expect(traces).toEqual([{ ...JOB, outcome: 'failed', ...run }])
})

it('keeps a run without a lease running during a pause, and while its stand-in waits', async () => {
  schedule(cluster.machine(KILLED), 'job', MINUTE, () => new Promise(() => {}))
  await until(59)
  const { engine } = cluster.observer
  const lease = await cluster.observer.mutex('other').acquire()
  const lock = await engine.inspect(lease.name, { maxWaiters: 1 })
  await until(80)
  const recovery = { scope: 'server', remainingMs: 5000 } as const
  const free = { ...lock!, holders: [] }
  const inspect = vi.spyOn(engine, 'inspect').mockResolvedValue({ ...free, recovery })
  const running = { runs: [{ outcome: 'running' }] }
  expect(await cluster.report()).toMatchObject({ failed: false, ...running })
  const job = await cluster.observer.readRuns('job')
  expect(job).toMatchObject(running)

  const withStandIn = (identity: string | undefined) => {
    const about = JSON.stringify({ standsInFor: { identity, fence: 1 } })
    return { ...free, waiters: [{ identity: 'stand-in', permits: 1, about }], waiting: 1 }
  }
  inspect.mockResolvedValue(withStandIn(job?.runs[0]?.identity))
  expect(await cluster.report()).toMatchObject({ failed: false, ...running })
  inspect.mockResolvedValue(withStandIn('another run'))
  expect(await cluster.report()).toMatchObject({ failed: true, runs: [{ outcome: 'interrupted' }] })
})

it('reads a killed run as interrupted once its lease has expired', async () => {
  schedule(cluster.machine(KILLED), 'job', MINUTE, () => new Promise(() => {}))
  await until(110)
  const job = await cluster.observer.readRuns('job')
  expect(job).toMatchObject({ runs: [{ outcome: 'interrupted' }] })
})
