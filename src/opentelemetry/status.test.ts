import { type InstrumentOptions, instrument } from 'holdfast/opentelemetry'
import { runTick, schedule, scheduleEach } from 'holdfast/schedule'
import { expect, it, onTestFinished, vi } from 'vitest'
import { storeHistory } from '../../test/support/jobs/jobs.ts'
import { runInProgress } from '../../test/support/jobs/write-history.ts'
import { rig, watch } from '../../test/support/simulation/rig.ts'
import { Reports } from '../../test/support/telemetry.ts'
import { sleep } from '../core/contract/clock.ts'

function setUp(lockName = (name: string) => name, options: InstrumentOptions = {}) {
  const { clock, process } = rig()
  const [{ holdfast: app }, { holdfast: monitor }] = [process(), process()]
  const reports = new Reports({ monitor, lockName, ...options })
  onTestFinished(() => reports.stop())
  /** The values of a metric, keyed by its job attributes. */
  const read = async (metric: string) => {
    const series = await reports.series(`holdfast.${metric}`)
    const key = (attributes: object) => Object.values(attributes).slice(1).join(' ')
    return Object.fromEntries(series.map(({ attributes, value }) => [key(attributes), value]))
  }
  const run = (name: string, fails = false) =>
    runTick(app, name, { everyMs: 1000 }, () =>
      fails ? Promise.reject(new Error('no')) : 1,
    ).catch(() => {})
  return { clock, app, monitor, reports, read, run }
}

it('reports the runs, failures and last success of jobs, and clears a removed job', async () => {
  const { clock, app, read, run } = setUp()
  await run('good')
  await run('bad', true)
  expect(await read('job.runs')).toMatchObject({
    'good succeeded': 1,
    'good failed': 0,
    'bad failed': 1,
  })
  expect(await read('job.failed')).toEqual({ good: 0, bad: 1 })
  expect(await read('job.overdue')).toEqual({ good: 0, bad: 0 })
  const [good] = await app.jobs({ prefix: 'good' })
  expect(await read('job.last_success')).toEqual({
    good: Number(good?.lastSuccess?.endedAt) / 1000,
  })
  await clock.advance(70_000)
  await app.forgetJob('bad')
  expect(await read('job.count')).toEqual({ good: 1, bad: 0 })
  expect(await read('job.failed')).toEqual({ good: 0, bad: 0 })
  expect(await read('job.overdue')).toEqual({ good: 1, bad: 0 })
})

it('reports a triggered job as overdue only after its start deadline', async () => {
  const { clock, app, read } = setUp()
  await clock.advance(3_600_000)
  await runTick(app, 'late', { everyMs: 3_600_000, startDeadlineMs: 1_800_000 }, () => {})
  await clock.advance(3_600_000 + 1_500_000)
  expect(await read('job.overdue')).toEqual({ late: 0 })
  await clock.advance(360_000)
  expect(await read('job.overdue')).toEqual({ late: 1 })
})

it('reports a pause and the ticks that it skipped, instead of a failure', async () => {
  const { clock, app, read } = setUp()
  const job = schedule(app, 'bad', { everyMs: 1000, onError() {} }, () =>
    Promise.reject(new Error('no')),
  )
  await clock.advance(1500)
  expect(await read('job.failed')).toEqual({ bad: 1 })
  expect(await read('job.pause.longest')).toEqual({ bad: 0 })
  expect(await read('job.skips')).toMatchObject({ 'bad paused': 0 })
  watch(app.pauseJob('bad'))
  await clock.advance(30_000)
  expect(await read('job.failed')).toEqual({ bad: 0 })
  expect((await read('job.pause.longest'))['bad']).toBeCloseTo(30, 0)
  watch(app.resumeJob('bad'))
  await clock.advance(30_000)
  expect(await read('job.pause.longest')).toEqual({ bad: 0 })
  const skipped = (await read('job.runs'))['bad skipped']
  expect(skipped).toBeGreaterThan(0)
  expect(await read('job.skips')).toMatchObject({ 'bad paused': skipped, 'bad missed': 0 })
  await job.stop()
})

it('reports the rows of scheduleEach as one job, without those that are off', async () => {
  const { clock, app, read } = setUp()
  const rows = [1, 2, 3].map((id) => ({ id, everyMs: 60_000 }))
  const family = scheduleEach(app, 'report', { list: () => [...rows] }, () => {})
  await clock.advance(90_000)
  rows.pop()
  await clock.advance(600_000)
  expect([await read('job.count'), await read('job.off')]).toEqual([{ report: 2 }, { report: 1 }])
  expect(await read('job.overdue')).toEqual({ report: 0 })
  expect(await read('job.pause.longest')).toEqual({ report: 0 })
  const [first, second] = await app.jobs()
  const endedAt = Math.min(first!.lastSuccess!.endedAt, second!.lastSuccess!.endedAt)
  expect(await read('job.last_success')).toEqual({ report: endedAt / 1000 })
  expect(await read('job.runs')).toMatchObject({ 'report succeeded': 23 })
  await family.stop()
})

it('omits paused rows from the last success of their family, unless all are paused', async () => {
  const { clock, app, read } = setUp()
  const list = () => [1, 2].map((id) => ({ id, everyMs: 60_000 }))
  const lastSuccess = async (name: string) => ({
    report: Number((await app.job(name))?.lastSuccess?.endedAt) / 1000,
  })
  const family = scheduleEach(app, 'report', { list }, () => {})
  await clock.advance(90_000)
  expect(await read('job.paused')).toEqual({ report: 0 })
  watch(app.pauseJob('report:1'))
  await clock.advance(600_000)
  expect([await read('job.count'), await read('job.paused')]).toEqual([
    { report: 2 },
    { report: 1 },
  ])
  expect((await read('job.pause.longest'))['report']).toBeCloseTo(600, 0)
  expect(await read('job.last_success')).toEqual(await lastSuccess('report:2'))
  watch(app.pauseJob('report:2'))
  await clock.advance(60_000)
  expect(await read('job.paused')).toEqual({ report: 2 })
  expect(await read('job.last_success')).toEqual(await lastSuccess('report:1'))
  await family.stop()
})

it('reports a deferred family as overdue, and not as paused', async () => {
  const { clock, app, read } = setUp()
  const family = scheduleEach(app, 'report', { list: () => [{ id: 1, everyMs: 60_000 }] }, () => {})
  await clock.advance(90_000)
  watch(app.deferFamily('report'))
  await clock.advance(1_800_000)
  expect(await read('job.overdue')).toEqual({ report: 1 })
  expect(await read('job.paused')).toEqual({ report: 0 })
  expect(await read('job.pause.longest')).toEqual({ report: 0 })
  await family.stop()
})

it('stays up and current while a list fails', async () => {
  const { clock, app, monitor, read, run } = setUp()
  const list = () => Promise.reject(new Error('no table'))
  const family = scheduleEach(app, 'report', { list, onError() {} }, () => {})
  await clock.advance(60_000)
  await run('bad', true)
  expect((await monitor.status()).problems[0]?.title).toBe('Rows not listed')
  expect(await read('status.up')).toEqual({ '': 1 })
  expect(await read('job.failed')).toEqual({ bad: 1 })
  await family.stop()
})

it('stays up and current while a deferral is ignored', async () => {
  const { clock, app, monitor, read, run } = setUp()
  const family = scheduleEach(app, 'report', { list: () => [{ id: 1, everyMs: 60_000 }] }, () => {})
  await clock.advance(90_000)
  await family.stop()
  watch(app.deferFamily('report'))
  await clock.advance(60_000)
  // The run of a process that knows no deferrals.
  const [last] = (await app.job('report:1'))!.runs
  const runs = [{ ...last, startedAt: last!.startedAt + 90_000 }]
  await storeHistory(app, 'report:2', { row: { family: 'report' }, runs })
  await run('bad', true)
  expect((await monitor.status()).problems[0]?.title).toBe('Deferral ignored')
  expect(await read('status.up')).toEqual({ '': 1 })
  expect(await read('job.failed')).toEqual({ bad: 1, report: 0 })
})

it('does not count a wait behind a job until that job seems hung', async () => {
  const { clock, app, read } = setUp()
  const work = () => app.mutex('database').run(() => new Promise(() => {}), { timeoutMs: Infinity })
  for (const name of ['backup', 'reindex']) watch(runInProgress(app, name, 86_400_000, work))
  await clock.advance(600_000)
  expect(await read('wait.longest')).toEqual({ '': 0 })
  await clock.advance(3_600_000)
  expect(await read('wait.longest')).toEqual({ '': 4200 })
})

it('counts a long wait of a request behind a job', async () => {
  const { clock, app, read } = setUp()
  const work = () => app.mutex('database').run(() => new Promise(() => {}), { timeoutMs: Infinity })
  watch(runInProgress(app, 'backup', 86_400_000, work))
  await clock.advance(1000)
  watch(work())
  await clock.advance(60_000)
  expect(await read('wait.longest')).toEqual({ '': 60 })
})

it('limits job names separately from lock names', async () => {
  const { app, read, run } = setUp()
  for (let index = 0; index < 100; index++) await app.mutex(`lock ${index}`).run(() => {})
  for (let index = 0; index < 110; index++) await run(`job ${index}`, true)
  const failed = await read('job.failed')
  expect(Object.keys(failed)).toHaveLength(101)
  expect(failed).toMatchObject({ 'job 0': 1, _OTHER: 10 })
})

it('reports deadlocks and the longest wait, which is never that of a candidate', async () => {
  const { clock, app, read } = setUp()
  await app.election('leader').campaign()
  watch(app.election('leader').campaign())
  await clock.advance(20_000)
  expect([await read('deadlock.count'), await read('wait.longest')]).toEqual([{ '': 0 }, { '': 0 }])
  expect(await read('deadlock.detections')).toEqual({ '': 0 })
  const cycle = app.mutex('cycle')
  watch(cycle.run(() => cycle.run(() => {})))
  await clock.advance(30_000)
  expect([await read('deadlock.count'), await read('wait.longest')]).toEqual([
    { '': 1 },
    { '': 30 },
  ])
  expect(await read('deadlock.detections')).toEqual({ '': 1 })
})

it('reads once per interval, less often if that is slow, and not after it is stopped', async () => {
  const { clock, monitor, reports, read } = setUp()
  const report = await monitor.status()
  const status = vi.spyOn(monitor, 'status')
  const collectFor = async (seconds: number) => {
    status.mockClear()
    for (let second = 0; second < seconds; second++) {
      await Promise.all([read('status.up'), clock.advance(1000)])
    }
    return status.mock.calls.length
  }
  expect(await collectFor(90)).toBe(3)
  status.mockImplementation(() => sleep(clock, 10_000).then(() => report))
  expect(await collectFor(190)).toBe(2)
  reports.end()
  expect(await collectFor(200)).toBe(0)
})

it('reads again within five minutes of a read that took an hour', async () => {
  const { clock, monitor, read, run } = setUp()
  const report = await monitor.status()
  vi.spyOn(monitor, 'status').mockReturnValueOnce(sleep(clock, 3_600_000).then(() => report))
  await Promise.all([read('status.up'), clock.advance(3_600_000)])
  await run('bad', true)
  await clock.advance(300_000)
  expect(await read('job.failed')).toEqual({ bad: 1 })
})

it.for(['list', 'records'])('is down and keeps its values while %s fails', async (part) => {
  const { clock, monitor, read, run } = setUp()
  await run('bad', true)
  expect(await read('status.up')).toEqual({ '': 1 })
  const { engine } = monitor
  const source: { list: (...args: never[]) => Promise<unknown> } =
    (part === 'records' && engine.records) || engine
  vi.spyOn(source, 'list').mockRejectedValue(new Error('broken'))
  await clock.advance(30_000)
  expect(await read('status.up')).toEqual({ '': 0 })
  expect(await read('job.failed')).toEqual({ bad: 1 })
})

it('rejects invalid options', () => {
  expect(() => instrument({ monitor: Promise.resolve() as never })).toThrow('must be a Holdfast')
  expect(() => instrument({ monitorIntervalMs: 30 })).toThrow(RangeError)
})

it('reports the oldest long hold, and keeps it while the status is unreadable', async () => {
  const longHoldMs = { '': 100_000, 'export:': 3_600_000 }
  const { clock, app, monitor, read } = setUp(String, { longHoldMs })
  await app.mutex('export:1').acquire()
  const first = await app.mutex('b').acquire()
  await clock.advance(60_000)
  expect(await read('long_hold.oldest')).toEqual({ '': 0 })
  await app.mutex('a').acquire()
  await clock.advance(120_000)
  expect(await read('long_hold.oldest')).toEqual({ '': 180 })
  await first.release()
  await clock.advance(60_000)
  expect(await read('long_hold.oldest')).toEqual({ '': 180 })
  await monitor.close()
  await clock.advance(60_000)
  expect([await read('status.up'), await read('long_hold.oldest')]).toEqual([
    { '': 0 },
    { '': 180 },
  ])
})

it('has no gauge for long holds without a limit', async () => {
  const { clock, app, read } = setUp()
  await app.mutex('a').acquire()
  await clock.advance(120_000)
  expect([await read('status.up'), await read('long_hold.oldest')]).toEqual([{ '': 1 }, {}])
})

it('rejects a limit for holds that could never raise the alert', () => {
  const { monitor } = setUp()
  expect(() => instrument({ monitor, longHoldMs: 0 })).toThrow(/^longHoldMs/)
  expect(() => instrument({ monitor, longHoldMs: { 'export:*': 1000 } })).toThrow(/^longHoldMs/)
  expect(() => instrument({ longHoldMs: 1000 })).toThrow('longHoldMs needs the option monitor')
  instrument({ monitor: undefined, longHoldMs: 1000 })()
})
