import { runTick, schedule } from 'holdfast/schedule'
import { beforeEach, expect, it, vi } from 'vitest'
import { runOf } from '../../../test/support/jobs/job-history.ts'
import { JobCluster, records, storeHistory } from '../../../test/support/jobs/jobs.ts'

let cluster: JobCluster

beforeEach(() => {
  cluster = new JobCluster()
})

async function storedJob(): Promise<{ runs: object[] }> {
  return JSON.parse((await records(cluster.observer).read('job', 'job')).value as string)
}

it('drops only the unusable fields and entries of a history', async () => {
  const failure = { message: 1, cause: null, errors: [7, { message: 'one' }] }
  await storeHistory(cluster.observer, 'job', {
    runs: [
      null,
      { ...runOf(0), attempt: 0, error: {}, pid: 'x', startedAt: 1e18, failure },
      { tick: 'x' },
    ],
    skipped: [null, { from: 1, to: 2, reason: 'later' }],
    controls: { pauseRevision: 5, pausedAt: 'x', requests: {} },
  })
  const { runs, skipped, paused, pausedAt } = await cluster.report()
  expect(runs).toEqual([
    { ...runOf(0), pid: 0, failure: { message: '', errors: [{ message: 'one' }] } },
  ])
  expect(skipped).toEqual([{ from: 1, to: 2, reason: 'later' }])
  expect([paused, pausedAt]).toEqual([true, 5])
})

it('keeps a pause that has lost all its times', async () => {
  await storeHistory(cluster.observer, 'job', { controls: { revision: 9e15, pausedAt: null } })
  expect(await cluster.report()).toMatchObject({ paused: true })
  await storeHistory(cluster.observer, 'job', { controls: { pausedAt: null } })
  expect(await cluster.report()).toMatchObject({ paused: true })
})

it.each([null, { cron: 1 }, { cron: '* * * * *' }, { everyMs: 0.5 }, { oncePerMs: 'x' }])(
  'reports a job with the timing %j as manual',
  async (schedule) => {
    await storeHistory(cluster.observer, 'job', { schedule })
    expect(await cluster.report()).toMatchObject({ manual: true })
  },
)

it('keeps the timing of a later version', async () => {
  await storeHistory(cluster.observer, 'job', { schedule: { rrule: 'FREQ=DAILY' } })
  expect((await cluster.report()).schedule).toEqual({ rrule: 'FREQ=DAILY' })
})

it('repeats no tick for a wrong field, and writes unknown fields back', async () => {
  const work = vi.fn()
  const call = (job: () => void) => runTick(cluster.observer, 'job', { everyMs: 60_000 }, job)
  await call(work)
  await cluster.clock.advance(60_000)
  await call(work)
  const stored = await storedJob()
  const runs = stored.runs.map((run) => ({ ...run, error: { code: 1 }, later: 1 }))
  await cluster.overwrite('job', JSON.stringify({ ...stored, runs, later: 2 }))
  await call(work)
  expect(work).toHaveBeenCalledTimes(2)
  await cluster.clock.advance(60_000)
  await call(work)
  expect(work).toHaveBeenCalledTimes(3)
  expect(await storedJob()).toMatchObject({ later: 2, runs: [{}, { later: 1 }, { later: 1 }] })
})

it.each([null, 'x'])('continues after the cursor if nextTick is %j', async (nextTick) => {
  await storeHistory(cluster.observer, 'job', { nextTick, runs: [runOf(0)] })
  const handle = schedule(cluster.machine(), 'job', { everyMs: 60_000 }, () => {})
  await cluster.clock.advance(90_000)
  await handle.stop()
  expect(await cluster.runs()).toEqual(['0/1 succeeded', '60000/1 succeeded'])
})

it('keeps the other entries of the controls', async () => {
  await storeHistory(cluster.observer, 'job', {})
  const paused = { revision: 1, pausedAt: 1, requests: [] }
  const jobs = [null, [7, paused], ['other', null], ['job', paused]]
  await cluster.overwriteControls(JSON.stringify({ jobs }))
  expect((await cluster.observer.status()).jobs).toMatchObject([{ name: 'job', paused: true }])
})
