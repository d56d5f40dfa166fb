import { connect, type JobReport } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import { expect, it, onTestFinished } from 'vitest'
import { CliSandbox } from '../cli/support.ts'
import { startPostgres } from '../support/servers/postgres.ts'
import { startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'

const timeout = 120_000

/** Pauses a job during a run that then fails, deploys, repeats the tick and resumes. */
async function operate(url: string): Promise<void> {
  const options = { namespace: 'shop', ttlMs: 60_000 }
  await using operator = await connect(url, options)
  const report = async () => (await operator.jobs())[0] as JobReport
  const calls: { tick: number; attempt: number; manual: boolean }[] = []
  let isBlocked = true
  const deploy = async () => {
    const replica = await connect(url, options)
    schedule(replica, 'job', { everyMs: 200, onError: () => {} }, async (context) => {
      const { tick, attempt, manual } = context
      if (calls.push({ tick: tick.getTime(), attempt, manual }) > 1) return
      await until(() => !isBlocked, { what: 'the pause', timeoutMs: 60_000 })
      throw new Error('fetch failed', { cause: { code: 'ECONNREFUSED', message: 'a\0\ud800' } })
    })
    return replica
  }

  await using old = await deploy()
  await until(() => calls.length > 0, { what: 'the first tick', timeoutMs: 30_000 })
  expect(await operator.pauseJob('job')).toEqual({ status: 'changed' })
  isBlocked = false
  await old.close({ finishMs: 30_000 })
  await using _first = await deploy()
  await using _second = await deploy()
  const isSkipping = async () => (await report()).skipped[0]?.reason === 'paused'
  await until(isSkipping, { what: 'a skipped tick', timeoutMs: 30_000 })
  const runs = [{ failure: { cause: { code: 'ECONNREFUSED' } } }]
  expect(await operator.jobs()).toMatchObject([{ paused: true, failed: true, runs }])

  await operator.runJob('job', { retryFailed: true })
  await until(async () => !(await report()).failed, { what: 'the retry', timeoutMs: 30_000 })
  expect(calls.slice(1)).toEqual([{ tick: calls[0]?.tick, attempt: 2, manual: true }])
  expect(await operator.retireJob('job')).toEqual({ status: 'scheduled' })

  expect(await operator.resumeJob('job')).toEqual({ status: 'changed' })
  await until(() => calls.length > 2, { what: 'the next tick', timeoutMs: 30_000 })
  expect(calls.filter(({ manual }) => manual)).toHaveLength(1)
  await using outside = await connect(url)
  expect(await outside.jobs()).toEqual([])
}

it('controls a job on Redis', { tags: ['redis'], timeout }, async () => {
  await using server = await startServer()
  await operate(server.url)
})

it('controls a job on PostgreSQL', { tags: ['postgresql'], timeout }, async () => {
  await using server = await startPostgres()
  await operate(server.url)
})

it('controls a job on SQLite', { timeout }, async () => {
  const sandbox = new CliSandbox()
  onTestFinished(() => sandbox.dispose())
  await operate(`sqlite:${sandbox.state}/locks.db`)
})
