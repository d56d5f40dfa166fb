import { AcquireTimeoutError, UnsupportedError } from 'holdfast'
import { runTick, schedule } from 'holdfast/schedule'
import { beforeEach, expect, it, vi } from 'vitest'
import { JobCluster, records } from '../../../test/support/jobs/jobs.ts'
import { writeJobHistory } from '../../../test/support/jobs/write-history.ts'
import { RETENTION_MS } from './history.ts'

const HOUR_MS = 3_600_000

let cluster: JobCluster
beforeEach(() => {
  cluster = new JobCluster()
})

it('lists jobs by name across pages', async () => {
  const holdfast = cluster.machine()
  for (const name of ['a:3', 'a:1', 'b', 'a:2']) await writeJobHistory(holdfast, name)
  vi.spyOn(records(holdfast), 'list').mockImplementation((kind, query) =>
    records(cluster.observer).list(kind, { ...query, limit: 2 }),
  )
  const jobs = await holdfast.jobs({ prefix: 'a:' })
  expect(jobs.map(({ name }) => name)).toEqual(['a:1', 'a:2', 'a:3'])
})

it('reads one job by its name without listing the others', async () => {
  const { observer } = cluster
  for (const name of ['a', 'a:1']) await writeJobHistory(observer, name, { everyMs: 1000 })
  const list = vi.spyOn(records(observer), 'list')
  expect([await observer.job('a'), await observer.job('a:')]).toMatchObject([{ name: 'a' }, null])
  expect(list).not.toHaveBeenCalled()
  await cluster.clock.advance(2000)
  const reports = [await observer.job('a'), await observer.job('a', { graceMs: 0 })]
  expect(reports.map((report) => report?.overdue)).toEqual([false, true])
  await expect(observer.job('')).rejects.toThrow('name must not be empty.')
})

it('reports a job of oncePer as overdue after half a period', async () => {
  const { observer, clock } = cluster
  await writeJobHistory(observer, 'job', { oncePerMs: HOUR_MS })
  await clock.advance(1.5 * HOUR_MS)
  expect(await observer.jobs()).toMatchObject([{ overdue: false }])
  expect(await observer.jobs({ graceMs: 1000 })).toMatchObject([{ overdue: true }])
  await clock.advance(1)
  expect(await observer.jobs()).toMatchObject([{ overdue: true, failed: false }])
})

it('lists a job that nothing runs until its history expires', async () => {
  const { observer, clock } = cluster
  await runTick(observer, 'job', { everyMs: HOUR_MS }, () => 1)
  await clock.advance(RETENTION_MS)
  expect(await observer.jobs()).toMatchObject([{ overdue: true }])
  await clock.advance(2 * HOUR_MS)
  expect(await observer.jobs()).toEqual([])
})

it.each([
  { startDeadlineMs: 1_800_000, graceMs: undefined, limitMs: 1_800_000 },
  { startDeadlineMs: 1_800_000, graceMs: 1000, limitMs: 1_800_000 },
  { startDeadlineMs: 1_800_000, graceMs: 2_000_000, limitMs: 2_000_000 },
  { startDeadlineMs: 10_000, graceMs: undefined, limitMs: 60_000 },
  { startDeadlineMs: undefined, graceMs: undefined, limitMs: 60_000 },
])(
  'gives a trigger $limitMs ms with the deadline $startDeadlineMs and the grace $graceMs',
  async ({ startDeadlineMs, graceMs, limitMs }) => {
    const { observer, clock } = cluster
    await clock.advance(HOUR_MS)
    await runTick(observer, 'job', { everyMs: HOUR_MS, startDeadlineMs }, () => 1)
    await clock.advance(HOUR_MS + limitMs)
    expect((await observer.status({ graceMs })).problems).toEqual([])
    await clock.advance(1)
    expect((await observer.status({ graceMs })).problems).toMatchObject([{ type: 'job-overdue' }])
  },
)

it('extends the grace of a job whose first call was past its deadline', async () => {
  const { observer, clock } = cluster
  const options = { everyMs: HOUR_MS, startDeadlineMs: 600_000 }
  await clock.advance(1.5 * HOUR_MS)
  expect(await runTick(observer, 'job', options, () => 1)).toMatchObject({ reason: 'late' })
  await clock.advance(0.5 * HOUR_MS + 600_000)
  expect(await cluster.report()).toMatchObject({ overdue: false, runs: [] })
  await clock.advance(1)
  expect(await cluster.report()).toMatchObject({ overdue: true })
})

it('does not extend the grace before the first run of a schedule', async () => {
  const { observer, clock } = cluster
  await clock.advance(1.5 * HOUR_MS)
  const handle = schedule(observer, 'job', { everyMs: HOUR_MS, startDeadlineMs: 600_000 }, () => 1)
  await clock.advance(1000)
  await handle.stop()
  await clock.advance(0.5 * HOUR_MS + 60_000)
  expect(await cluster.report()).toMatchObject({ overdue: true })
})

it('does not extend the grace of a job that has moved from a trigger to schedule', async () => {
  const { observer, clock } = cluster
  const options = { everyMs: HOUR_MS, startDeadlineMs: 1_800_000 }
  await clock.advance(HOUR_MS)
  await runTick(observer, 'job', options, () => 1)
  const handle = schedule(observer, 'job', options, () => 1)
  await clock.advance(HOUR_MS + 1000)
  await handle.stop()
  await clock.advance(HOUR_MS + 60_000)
  expect(await cluster.report()).toMatchObject({ overdue: true, nextTick: 3 * HOUR_MS })
})

it.each([
  [false, ['0/1 succeeded']],
  [true, ['0/1 succeeded', '1000/1 running']],
])(
  'does not report a run that ends during the check as interrupted (%#)',
  async (startsNext, runs) => {
    const start = () =>
      void runTick(cluster.machine(), 'job', { everyMs: 1000 }, () => cluster.work(100))
    start()
    await cluster.clock.advance(0)
    vi.spyOn(cluster.observer.engine, 'inspect').mockImplementationOnce(async () => {
      await cluster.clock.advance(1000)
      if (startsNext) start()
      return await cluster.clock.advance(0).then(() => null)
    })
    expect(await cluster.runs()).toEqual(runs)
  },
)

it.each(['{', '{}', 'null'])('ignores and replaces the damaged record %s', async (text) => {
  await cluster.overwrite('job', text)
  expect(await cluster.observer.jobs()).toEqual([])
  await runTick(cluster.observer, 'job', { everyMs: 1000 }, () => 1)
  expect(await cluster.runs()).toEqual(['0/1 succeeded'])
})

it('forgets a job once its mutex is free', async () => {
  const { observer, clock } = cluster
  void runTick(observer, 'job', { everyMs: 1000 }, () => cluster.work(500))
  await clock.advance(0)
  const refused = observer.forgetJob('job')
  await expect(refused).rejects.toThrow(AcquireTimeoutError)
  await expect(refused).rejects.toThrow(/held by .* while a run is in progress.* Retry later\.$/)
  await clock.advance(500)
  expect(await observer.forgetJob('job')).toBe(true)
  expect(await observer.jobs()).toEqual([])
  expect(await observer.forgetJob('job')).toBe(false)
  await expect(observer.forgetJob('')).rejects.toThrow(/^name must/)
})

it('rejects invalid options, an engine without records and a closed Holdfast', async () => {
  await expect(cluster.observer.jobs({ graceMs: -1 })).rejects.toThrow('graceMs must be')
  await expect(cluster.machineWithoutRecords().jobs()).rejects.toThrow(UnsupportedError)
  await cluster.observer.close()
  await expect(cluster.observer.jobs()).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED' })
})
