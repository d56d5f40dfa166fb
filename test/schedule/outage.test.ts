/** An operator handles the outage of a family's upstream: defer, rerun, deploy and resume. */
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { connect, type Holdfast } from 'holdfast'
import { describe, expect, it, onTestFinished } from 'vitest'
import { CliSandbox } from '../cli/support.ts'
import { cronOfNextSecond } from '../support/jobs/one-tick.ts'
import { startWorker, type Worker } from '../support/processes/workers.ts'
import { startMongodb } from '../support/servers/mongodb.ts'
import { startMysql } from '../support/servers/mysql.ts'
import { startPostgres } from '../support/servers/postgres.ts'
import { startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'
import { MailProvider } from './mail-provider.ts'

const script = fileURLToPath(new URL('outage-worker.mjs', import.meta.url))
const options = { namespace: 'shop', ttlMs: 60_000, requestTimeoutMs: 30_000 }
const WORKERS = 3
const concurrency = 5

/** The longest duration of each kind of call. They are printed, and not asserted. */
class Durations {
  readonly longestMs: Record<string, number> = {}

  async measure<T>(name: string, call: () => Promise<T>): Promise<T> {
    const startedAt = performance.now()
    const result = await call()
    const ms = Math.round(performance.now() - startedAt)
    this.longestMs[name] = Math.max(this.longestMs[name] ?? 0, ms)
    return result
  }
}

function waitFor(what: string, check: () => unknown, everyMs = 100): Promise<unknown> {
  return until(check, { what, timeoutMs: 400_000, everyMs })
}

/** Pauses, resumes and runs the other job, and waits until that run has succeeded. */
async function controlOtherJob(operator: Holdfast, durations: Durations): Promise<void> {
  const report = () => operator.job('other')
  const paused = await durations.measure('pauseJob', () => operator.pauseJob('other'))
  expect([paused, await report()]).toMatchObject([{ status: 'changed' }, { paused: true }])
  const resumed = await durations.measure('resumeJob', () => operator.resumeJob('other'))
  expect(resumed).toEqual({ status: 'changed' })
  const before = (await report())?.runs[0]?.tick
  await durations.measure('runJob', () => operator.runJob('other', { timeoutMs: 0 }))
  const hasRun = async () => {
    const [run] = (await report())?.runs ?? []
    return run?.outcome === 'succeeded' && run.tick !== before
  }
  await durations.measure('wait for the other job', () => waitFor('the other job', hasRun))
}

async function handleOutage(url: string, tenants: number): Promise<void> {
  const since = Date.now()
  const durations = new Durations()
  await using operator = await connect(url, options)
  // A third is delivered, a third fails, and a third waits for a slot when the operator steps in.
  await using provider = new MailProvider(Math.floor(tenants / 3))
  const settings = { provider: await provider.listen(), concurrency }
  const start = async (): Promise<Worker> => {
    const worker = await startWorker({ url, options, script })
    onTestFinished(() => worker.kill())
    await worker.call('start', settings)
    return worker
  }
  const workers = await Promise.all(Array.from({ length: WORKERS }, start))
  const table = { tenants, cron: cronOfNextSecond() }
  await Promise.all(workers.map((worker) => worker.call('fill', table)))
  await waitFor('the other job to be stored', () => operator.job('other'))
  const errors: string[] = []
  const close = async (worker: Worker) => errors.push(...(await worker.call<string[]>('close')))
  let rounds = 0
  let isOver = false

  const keepControlling = async (): Promise<void> => {
    for (; !isOver; rounds++) await controlOtherJob(operator, durations).then(() => sleep(100))
  }

  const operate = async (): Promise<void> => {
    // With every slot taken, no claim is in progress, so not even one run may start afterwards.
    await waitFor('every slot to hang', () => provider.hanging === WORKERS * concurrency)
    const deferred = await durations.measure('deferFamily', () => operator.deferFamily('report'))
    expect(deferred).toEqual({ status: 'changed' })
    const started = provider.requests.length
    provider.recover()
    const failed = provider.refused.length
    const isRecorded = async () => {
      const jobs = await operator.jobs({ prefix: 'report:' })
      return jobs.length === tenants && jobs.filter((job) => job.failed).length === failed
    }
    await waitFor('every row and failure to be recorded', isRecorded, 500)

    const retry = () => operator.retryFamily('report', { since })
    const retried = await durations.measure('retryFamily', retry)
    expect(retried).toEqual({ jobs: tenants, requested: failed, skipped: 0 })

    for (const [index, old] of workers.entries()) {
      workers[index] = await start()
      await workers[index].call('fill', table)
      await close(old)
    }
    // The new workers get the chance to start something: they list, and serve the other job.
    await Promise.all(workers.map((worker) => worker.call('refresh')))
    const round = rounds
    await waitFor('a round of controls', () => rounds > round)
    expect(provider.requests.slice(started), 'runs during the deferral').toEqual([])
    expect((await operator.status()).deferredFamilies).toMatchObject([{ name: 'report' }])

    const resumed = await durations.measure('resumeFamily', () => operator.resumeFamily('report'))
    expect(resumed).toEqual({ status: 'changed' })
    const isDelivered = () => new Set(provider.delivered).size === tenants
    await durations.measure('backlog', () => waitFor('every report', isDelivered))
  }

  await Promise.all([keepControlling(), operate().finally(() => (isOver = true))])
  await Promise.all(workers.map(close))

  expect(provider.delivered).toHaveLength(tenants)
  const refusal = (id: string, index: number) =>
    `report:${id} The provider has refused request ${index + 1}.`
  expect(errors.sort()).toEqual(provider.refused.map(refusal).sort())
  const { problems, deferredFamilies = [] } = await operator.status()
  expect([problems, deferredFamilies]).toEqual([[], []])
  // No request or tick is left that could send a second report later.
  const jobs = await operator.jobs({ prefix: 'report:' })
  expect(jobs.filter((job) => job.requested.length + job.skipped.length > 0)).toEqual([])
  console.log(JSON.stringify({ tenants, reruns: errors.length, rounds, ...durations.longestMs }))
}

describe('every tenant gets one report, and another job stays controllable', () => {
  it('on Redis', { tags: ['redis'] }, async () => {
    await using server = await startServer()
    await handleOutage(server.url, 90)
  })

  it('on PostgreSQL', { tags: ['postgresql'] }, async () => {
    await using server = await startPostgres()
    await handleOutage(server.url, 90)
  })

  it('on SQLite', async () => {
    const sandbox = new CliSandbox()
    onTestFinished(() => sandbox.dispose())
    await handleOutage(`sqlite:${sandbox.state}/locks.db`, 90)
  })

  it('on MySQL', { tags: ['mysql'] }, async () => {
    await using server = await startMysql()
    await handleOutage(server.url, 90)
  })

  it('on MongoDB', { tags: ['mongodb'] }, async () => {
    await using server = await startMongodb()
    await handleOutage(server.url, 90)
  })

  it('with 10,000 rows in Redis', { tags: ['redis', 'full'], timeout: 1_200_000 }, async () => {
    await using server = await startServer()
    await handleOutage(server.url, 10_000)
  })

  it('with 10,000 rows in PostgreSQL', {
    tags: ['postgresql', 'full'],
    timeout: 1_200_000,
  }, async () => {
    await using server = await startPostgres()
    await handleOutage(server.url, 10_000)
  })
})
