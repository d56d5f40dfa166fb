import { EngineError, UnsupportedError } from 'holdfast'
import { type JobContext, schedule } from 'holdfast/schedule'
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { JobCluster, records } from '../../test/support/jobs/jobs.ts'
import { watch } from '../../test/support/simulation/rig.ts'

const MINUTE = { everyMs: 60_000, onError: () => {} }
const DAY_MS = 86_400_000

let cluster: JobCluster
let ticks: number[]
const job = ({ tick }: JobContext): void => void ticks.push(tick.getTime())
const fail = (): never => {
  throw new Error('no disk')
}
const until = (time: number) => cluster.clock.advance(time - cluster.clock.now())
const outage = (fromMs: number, untilMs = 1e12) => ({ plan: [{ fromMs, untilMs, refuse: 1 }] })

beforeEach(() => {
  cluster = new JobCluster()
  ticks = []
})

describe('ticks', () => {
  it('runs 9 times in 9 periods on five staggered machines', async () => {
    for (let pod = 1; pod <= 5; pod++) {
      schedule(cluster.machine(), 'job', { everyMs: 2000 }, job)
      await until(pod * 400)
    }
    await until(19_000)
    expect(ticks).toEqual(Array.from({ length: 9 }, (_, index) => (index + 1) * 2000))
    expect(await cluster.report()).toMatchObject({ nextTick: 20_000, failed: false, skipped: [] })
  })

  it('reports a new schedule whose lock is held elsewhere, and starts once it is free', async () => {
    const lease = await cluster.machine().mutex('job').acquire()
    const onError = vi.fn()
    schedule(cluster.machine(), 'job', { ...MINUTE, onError }, job)
    await until(150_000)
    expect(onError).toHaveBeenCalledOnce()
    expect(onError.mock.calls[0]?.[0].message).toContain('lock "job" has been unavailable')
    await lease.release()
    await until(181_000)
    expect(ticks).toContain(180_000)
  })

  it('remembers a monthly job for a month without any process', async () => {
    const options = { cron: '@monthly', catchUp: true }
    const first = schedule(cluster.machine(), 'job', options, job)
    await until(1000)
    await first.stop()
    await until(31 * DAY_MS + 61_000)
    expect(await cluster.report()).toMatchObject({ overdue: true, runs: [] })
    schedule(cluster.machine(), 'job', options, job)
    await cluster.clock.advance(300_000)
    expect(ticks).toEqual([31 * DAY_MS])
    expect(await cluster.report()).toMatchObject({ overdue: false, nextTick: 59 * DAY_MS })
  })

  it.each([
    [false, [240_000], 180_000],
    [true, [180_000, 240_000], 120_000],
  ])('records ticks missed in downtime (catchUp: %s)', async (catchUp, expected, to) => {
    const first = schedule(cluster.machine(), 'job', MINUTE, job)
    await until(1000)
    await first.stop()
    await until(200_000)
    for (const _ of [1, 2]) schedule(cluster.machine(), 'job', { ...MINUTE, catchUp }, job)
    await until(250_000)
    expect(ticks).toEqual(expected)
    expect((await cluster.report()).skipped).toEqual([{ from: 60_000, to, reason: 'missed' }])
  })

  it.each([
    [false, 4000],
    [true, 3000],
  ])('does not overlap a long run (catchUp: %s)', async (catchUp, second) => {
    for (const _ of [1, 2]) {
      schedule(cluster.machine(), 'job', { everyMs: 1000, catchUp }, async (context) => {
        job(context)
        await cluster.work(2500)
      })
    }
    await until(4500)
    expect(ticks).toEqual([1000, second])
    expect((await cluster.report()).skipped).toEqual([
      { from: 2000, to: second - 1000, reason: 'overlap' },
    ])
  })

  it('does not catch up on ticks from before a schedule was added or changed', async () => {
    await until(70_000)
    const first = schedule(cluster.machine(), 'job', { ...MINUTE, catchUp: true }, job)
    await until(110_000)
    await first.stop()
    schedule(cluster.machine(), 'job', { everyMs: 50_000, catchUp: true }, job)
    await until(160_000)
    expect(ticks).toEqual([150_000])
  })

  it('is not overdue after its last tick', async () => {
    schedule(cluster.machine(), 'job', { cron: '5 0 0 1 1 * 1970' }, job)
    await until(200_000)
    expect(ticks).toEqual([5000])
    expect(await cluster.report()).toMatchObject({ nextTick: null, overdue: false })
  })

  it('repeats no tick if the server clock steps back', async () => {
    schedule(cluster.machine(), 'job', MINUTE, job)
    await until(130_000)
    cluster.offsetMs = -100_000
    await until(290_000)
    expect(ticks).toEqual([60_000, 120_000, 180_000])
  })

  it('resumes after a server clock that was far ahead is corrected', async () => {
    schedule(cluster.machine(), 'job', MINUTE, job)
    await until(1000)
    cluster.offsetMs = DAY_MS
    await until(61_000)
    cluster.offsetMs = 0
    await until(181_000)
    cluster.offsetMs = DAY_MS - 180_000
    await until(301_000)
    expect(ticks).toEqual([DAY_MS + 60_000, 180_000, DAY_MS + 120_000])
  })
})

describe('failures', () => {
  it('reports a failure and waits for the next tick by default', async () => {
    const onError = vi.fn()
    schedule(cluster.machine(), 'job', { ...MINUTE, onError }, fail)
    await until(121_000)
    expect(await cluster.runs()).toEqual(['60000/1 failed', '120000/1 failed'])
    const context = { name: 'job', tick: new Date(60_000), attempt: 1 }
    expect(onError.mock.calls[0]).toEqual([new Error('no disk'), context])
  })

  it.each([0, 5000])('alternates machines for retries after %i ms', async (retryDelayMs) => {
    const attempts: string[] = []
    for (const name of ['a', 'b']) {
      const options = { ...MINUTE, retries: 2, retryDelayMs }
      schedule(cluster.machine(), 'job', options, async ({ attempt }) => {
        attempts.push(`${name}${attempt}`)
        await cluster.work(3000).then(fail)
      })
    }
    await until(62_999 + retryDelayMs)
    expect(attempts).toHaveLength(1)
    await until(119_000)
    expect(attempts.join()).toMatch(/^(a1,b2,a3|b1,a2,b3)$/)
  })

  it.each([
    [0, ['60000/1 interrupted']],
    [1, ['60000/1 interrupted', '60000/2 succeeded']],
  ])('handles a killed run with %i retries', async (retries, runs) => {
    schedule(
      cluster.machine(outage(61_000)),
      'job',
      { ...MINUTE, retries },
      () => new Promise(() => {}),
    )
    await until(60_500)
    schedule(cluster.machine(), 'job', { ...MINUTE, retries }, job)
    await until(69_999)
    expect(ticks).toEqual([])
    await until(75_000)
    expect(await cluster.runs()).toEqual(runs)
  })

  it('counts a job that returns because of maxHoldMs as interrupted', async () => {
    const onError = vi.fn()
    schedule(cluster.machine(), 'job', { ...MINUTE, maxHoldMs: 500, onError }, ({ signal }) =>
      cluster.work(9000, signal).catch(() => undefined),
    )
    await until(70_000)
    expect((await cluster.report()).runs).toMatchObject([
      { outcome: 'interrupted', durationMs: 500 },
    ])
    expect(onError.mock.calls).toMatchObject([[{ reason: 'overdue' }, { attempt: 1 }]])
  })

  it('does not revive a failed tick when retries are raised', async () => {
    const first = schedule(cluster.machine(), 'job', MINUTE, fail)
    await until(61_000)
    await first.stop()
    schedule(cluster.machine(), 'job', { ...MINUTE, retries: 3 }, job)
    await until(121_000)
    expect(await cluster.runs()).toEqual(['60000/1 failed', '120000/1 succeeded'])
  })

  it('without a working onError, emits the error event or warns once', async () => {
    const warning = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
    const holdfast = cluster.machine()
    schedule(holdfast, 'a', { everyMs: 1000 }, ({ tick }) => Promise.reject(new Error(`${+tick}`)))
    await until(2500)
    expect(warning.mock.calls).toMatchObject([[expect.any(String), { code: 'job-failed' }]])
    warning.mockRestore()
    const errors = vi.fn()
    holdfast.on('error', errors)
    schedule(
      holdfast,
      'b',
      { everyMs: 1000, onError: () => Promise.reject(new Error('log')) },
      fail,
    )
    await until(3500)
    expect(errors).toHaveBeenCalledWith({ name: 'a', error: new Error('3000') })
    expect(errors).toHaveBeenCalledWith({ name: 'b', error: new Error('log') })
  })
})

describe('outages', () => {
  it('runs the latest tick after an outage, even if a new process connects first', async () => {
    const onError = vi.fn()
    schedule(cluster.machine(outage(1000, 150_000)), 'job', { ...MINUTE, onError }, job)
    await until(140_000)
    schedule(cluster.machine(), 'job', MINUTE, job)
    await until(160_000)
    expect(ticks).toEqual([120_000])
    expect((await cluster.report()).skipped).toEqual([
      { from: 60_000, to: 60_000, reason: 'missed' },
    ])
    expect(onError.mock.calls).toEqual([[expect.any(EngineError), { name: 'job' }]])
  })

  it('records a success late instead of retrying it', async () => {
    for (const _ of [1, 2, 3, 4, 5]) {
      const machine = cluster.machine(outage(60_500, 90_000))
      schedule(machine, 'job', { ...MINUTE, retries: 1 }, () => cluster.work(1000))
    }
    await until(100_000)
    expect(await cluster.runs()).toEqual(['60000/1 succeeded'])
  })

  it('does not record a late success after another machine has retried', async () => {
    const options = { ...MINUTE, retries: 1 }
    schedule(cluster.machine(outage(60_500, 90_000)), 'job', options, () => cluster.work(1000))
    await until(60_100)
    schedule(cluster.machine(), 'job', options, job)
    await until(100_000)
    expect(await cluster.runs()).toEqual(['60000/1 interrupted', '60000/2 succeeded'])
  })

  it('starts again if the lease expires while the start is being recorded', async () => {
    const holdfast = cluster.machine(outage(60_001, 75_000))
    const starts: unknown[] = []
    schedule(holdfast, 'job', MINUTE, ({ signal }) => starts.push(signal.aborted))
    await until(1000)
    vi.spyOn(records(holdfast), 'write').mockImplementationOnce(async (...args) => {
      await records(cluster.observer).write(...args)
      return await cluster.work(20_000).then(() => true)
    })
    await until(100_000)
    expect(starts).toEqual([false])
    expect(await cluster.runs()).toEqual(['60000/1 succeeded'])
  })

  it.each(['lost', 'stale'])('restores a %s record without repeating the tick', async (kind) => {
    schedule(cluster.machine(), 'job', { everyMs: 600_000 }, job)
    await until(1000)
    const { value } = await records(cluster.observer).read('job', 'job')
    await until(601_000)
    await cluster.overwrite('job', kind === 'lost' ? 'null' : (value as string))
    await until(670_000)
    expect(ticks).toEqual([600_000])
    expect(await cluster.runs()).toEqual(['600000/1 succeeded'])
  })

  it('runs every tick once on a network that drops, delays and duplicates messages', async () => {
    const plan = [{ loseRequest: 0.05, loseReply: 0.05, late: 0.05, duplicate: 0.1, delayMs: 40 }]
    await until(1000)
    for (const _ of [1, 2, 3]) schedule(cluster.machine({ plan }), 'job', MINUTE, job)
    await until(50.9 * 60_000)
    expect(ticks).toEqual(Array.from({ length: 50 }, (_, index) => (index + 1) * 60_000))
    expect(await cluster.runs()).toEqual(ticks.slice(-20).map((tick) => `${tick}/1 succeeded`))
  })
})

describe('the history', () => {
  it('stays deleted after forgetJob, without repeating a tick', async () => {
    for (const _ of [1, 2]) schedule(cluster.machine(), 'job', { ...MINUTE, catchUp: true }, job)
    await until(121_000)
    expect(await cluster.observer.forgetJob('job')).toBe(true)
    expect(await cluster.observer.jobs()).toEqual([])
    await until(181_000)
    expect(ticks).toEqual([60_000, 120_000, 180_000])
    expect(await cluster.runs()).toEqual(['180000/1 succeeded'])
  })

  it('does not repeat a forgotten tick in a process that never saw it run', async () => {
    const slow = cluster.machine()
    schedule(slow, 'job', MINUTE, job)
    const fast = schedule(cluster.machine(), 'job', MINUTE, job)
    await until(59_000)
    const read = records(slow).read.bind(records(slow))
    vi.spyOn(records(slow), 'read').mockImplementation((kind, name) =>
      cluster.work(2000).then(() => read(kind, name)),
    )
    await until(61_000).then(() => fast.stop())
    await cluster.observer.forgetJob('job')
    await until(130_000)
    expect(ticks).toEqual([60_000, 120_000])
  })

  it('continues from a record without reasons or retry limits', async () => {
    const run = { tick: 60_000, attempt: 1, host: 'a', pid: 1, identity: 'a'.repeat(32), fence: 1 }
    const record = {
      revision: 60_002,
      runs: [{ ...run, startedAt: 60_000, outcome: 'failed', durationMs: 1, error: 'no disk' }],
      skipped: [{ from: 0, to: 0 }],
      schedule: { everyMs: 60_000 },
      cursor: 60_000,
      nextTick: 120_000,
    }
    await until(61_000)
    await cluster.overwrite('job', JSON.stringify(record))
    schedule(cluster.machine(), 'job', { ...MINUTE, retries: 1 }, job)
    await until(121_000)
    const runs = ['60000/1 failed', '60000/2 succeeded', '120000/1 succeeded']
    expect([await cluster.runs(), (await cluster.report()).skipped]).toEqual([runs, record.skipped])
  })
})

describe('stopping a schedule', () => {
  it.each([
    ['stop', false, 'succeeded'],
    ['drain', false, 'succeeded'],
    ['close', true, 'interrupted'],
  ])(
    '%s during a run records the outcome and leaves no timer',
    async (how, isImmediate, outcome) => {
      const holdfast = cluster.machine()
      const handle = schedule(holdfast, 'job', MINUTE, ({ signal }) => cluster.work(5000, signal))
      await until(61_000)
      const options = how === 'drain' ? { finishMs: 9000 } : {}
      const stopped = watch(how === 'stop' ? handle.stop() : holdfast.close(options))
      await until(64_000)
      expect(stopped.settled).toBe(isImmediate)
      await until(200_000)
      expect(stopped.settled).toBe(true)
      expect(await cluster.runs()).toEqual([`60000/1 ${outcome}`])
      expect(cluster.clock.timers).toBe(0)
    },
  )

  it('can be awaited inside the job', async () => {
    const handle = schedule(cluster.machine(), 'job', MINUTE, (): Promise<void> => handle.stop())
    await until(200_000)
    expect(await cluster.runs()).toEqual(['60000/1 succeeded'])
  })

  it('does not wait for an unreachable engine', async () => {
    const handle = schedule(cluster.machine(outage(0)), 'job', MINUTE, job)
    await until(100)
    await expect(handle[Symbol.asyncDispose]()).resolves.toBeUndefined()
  })
})

it.each([
  [{}, 'either cron or everyMs'],
  [{ cron: '@daily', everyMs: 5 }, 'either cron or everyMs'],
  [{ everyMs: 0 }, 'everyMs must be'],
  [{ everyMs: 5, timezone: 'UTC' }, 'timezone applies only to cron'],
  [{ cron: '61 * * * *' }, 'cron must be a cron expression'],
  [{ cron: '' }, 'cron must be a cron expression'],
  ['* * * * *', '{ cron: "* * * * *" }'],
  [{ cron: '02:30' }, '"30 9 * * *" for 09:30'],
  [{ cron: '0 0 30 2 *' }, 'matches no date'],
  [{ cron: '2090-01-01T00:00:00' }, 'a time cannot have a colon'],
  [{ cron: '@daily', timezone: 'Mars/Base' }, 'timezone must be a time zone name'],
  [{ everyMs: 5, retries: -1 }, 'retries must be'],
  [{ everyMs: 5, catchUp: 1 }, 'catchUp must be'],
  [{ everyMs: 5, onError: 1 }, 'onError must be'],
  [{ everyMs: 5, ttlMs: 1 }, 'ttlMs must be'],
])('rejects the options %j', (options, message) => {
  expect(() => schedule(cluster.observer, 'job', options as never, job)).toThrow(message)
})

it('rejects misplaced options, and a Holdfast that cannot schedule', async () => {
  const { observer } = cluster
  expect(() => Reflect.apply(schedule, null, [observer, 'job', MINUTE, job, {}])).toThrow('third')
  expect(() => schedule(Promise.resolve() as never, 'job', MINUTE, job)).toThrow('await connect')
  expect(() => schedule(cluster.machineWithoutRecords(), 'job', MINUTE, job)).toThrow(
    UnsupportedError,
  )
  await observer.close()
  expect(() => schedule(observer, 'job', MINUTE, job)).toThrow('was closed')
})

it('accepts a closed Holdfast if the process is exiting', async () => {
  const { observer } = cluster
  observer.runtime.exiting = true
  await observer.close()
  await expect(schedule(observer, 'job', MINUTE, job).stop()).resolves.toBeUndefined()
})

it('yields to the event loop when many schedules share a tick', async () => {
  const holdfast = cluster.machine()
  for (let index = 0; index < 200; index++) schedule(holdfast, `job-${index}`, MINUTE, job)
  await until(59_999)
  // Fires after the timers of all schedules, like any other work of that turn.
  const startedBefore = watch(cluster.work(1).then(() => ticks.length))
  await until(60_001)
  expect([startedBefore.value, ticks.length]).toEqual([0, 200])
})
