// @module-tag releases
// @module-tag redis
/** `immediately`, beside the last release that lacks it. */
import * as holdfast from 'holdfast'
import * as jobs from 'holdfast/schedule'
import { beforeAll, describe, it, vi } from 'vitest'
import { records } from '../support/jobs/jobs.ts'
import { loadRelease } from '../support/package/release.ts'
import { startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'

const PATIENT = { requestTimeoutMs: 30_000, ttlMs: 60_000 }
const YEARLY = { cron: '0 3 29 6 *', timezone: 'UTC' }
const AT_ONCE = { ...YEARLY, immediately: true }
const timeoutMs = 60_000

let released: Pick<typeof holdfast, 'connect'> & Pick<typeof jobs, 'schedule'>
beforeAll(async () => {
  released = await loadRelease('0.12.0', ['index.ts', 'schedule/index.ts'])
})

describe.concurrent.each([
  ['new', false],
  ['recorded by 0.12.0', true],
])('the first run of a job that is %s', (_, isRecorded) => {
  it.for([
    ['runs once beside 0.12.0', false],
    ['is run once by 0.12.0 if it was handed back', true],
  ] as const)('%s', async ([, isHandedBack], { expect }) => {
    await using server = await startServer()
    await using old = await released.connect(server.url, PATIENT)
    await using current = await holdfast.connect(server.url, PATIENT)
    const waitFor = (what: string, check: (job: holdfast.JobReport | null) => unknown) =>
      until(async () => check(await old.job('job')), { what, timeoutMs })
    const calls: string[] = []
    // A request that is stored twice would run again after a failure.
    const options = { onError() {} }
    const job = (version: string) => (): never => {
      calls.push(version)
      throw new Error('503')
    }
    const startOld = () => released.schedule(old, 'job', { ...YEARLY, ...options }, job('0.12.0'))
    if (isRecorded) {
      await using _ = startOld()
      await waitFor('the record', (report) => report)
    }

    const handle = jobs.schedule(current, 'job', { ...AT_ONCE, ...options }, job('current'))
    if (isHandedBack) {
      const store = records(current)
      const write = store.write.bind(store)
      vi.spyOn(store, 'write').mockImplementationOnce((...args) => {
        void handle.stop()
        return write(...args)
      })
      await waitFor('the request', (report) => report?.requested.length === 1)
      // These copy the pending request into the shared record.
      await old.pauseJob('job')
      await old.resumeJob('job')
    }
    startOld()
    await waitFor('the first run', (report) => report?.failed)
    await handle.stop()
    // A further request goes after any repeat.
    await old.runJob('job', { timeoutMs })
    const isDone = (report: holdfast.JobReport | null) =>
      report?.requested.length === 0 &&
      report.runs.length > 1 &&
      report.runs[0]?.outcome === 'failed'
    await waitFor('the requested run', isDone)
    expect(calls).toEqual([isHandedBack ? '0.12.0' : 'current', '0.12.0'])
    expect((await old.job('job'))?.runs.map(({ attempt }) => attempt)).toEqual([1, 1])
  })
})
