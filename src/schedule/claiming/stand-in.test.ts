import type { Holdfast } from 'holdfast'
import { type JobRunContext, runTick, schedule, scheduleEach } from 'holdfast/schedule'
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { declareShared } from '../../../test/support/callbacks.ts'
import { JobCluster, records, warningsOf } from '../../../test/support/jobs/jobs.ts'
import { watch } from '../../../test/support/simulation/rig.ts'
import type { FaultPlan } from '../../testing/faulty-engine.ts'

const HOUR_MS = 3_600_000
/** The first tick that the tests run. Their times count from it. */
const TICK = HOUR_MS
const HOURLY = { everyMs: HOUR_MS, retries: 2, retryDelayMs: 0, onError: () => {} }

let cluster: JobCluster
let warnings: string[]
/** Each call of the job, with its times in seconds. */
let calls: { attempt: number; from: number; to?: number }[]
let firstRun: (context: JobRunContext) => unknown

const seconds = () => (cluster.clock.now() - TICK) / 1000
const until = (time: number) => cluster.clock.advance((time - seconds()) * 1000)
const codes = () => warnings.map((text) => text.split(':')[0])
const hang = () => new Promise(() => {})
const holder = async (name = 'job') => (await cluster.observer.inspect(name))?.holders[0]

const outage = (from: number, to = Number.POSITIVE_INFINITY): FaultPlan => [
  { fromMs: TICK + from * 1000, untilMs: TICK + to * 1000, refuse: 1 },
]

function machine(plan: FaultPlan = []): Holdfast {
  const holdfast = warningsOf(cluster.machine({ plan }), warnings)
  declareShared(holdfast.engine)
  return holdfast
}

async function job(context: JobRunContext): Promise<void> {
  const call: (typeof calls)[number] = { attempt: context.attempt, from: seconds() }
  if (calls.push(call) === 1) await firstRun(context)
  call.to = seconds()
}

/** The first replica runs the tick. The others start while it does. */
async function replicas(plans: FaultPlan[], options: object = {}) {
  const [first, ...others] = plans.map(machine) as [Holdfast, ...Holdfast[]]
  const handle = schedule(first, 'job', { ...HOURLY, ...options }, job)
  await until(1)
  for (const other of others) schedule(other, 'job', { ...HOURLY, ...options }, job)
  return { first, handle }
}

beforeEach(async () => {
  cluster = new JobCluster()
  warnings = []
  calls = []
  firstRun = () => cluster.work(50_000)
  await until(-10)
})

describe('a run that outlives its lease in an outage', () => {
  const STARTS: Record<string, (holdfast: Holdfast) => unknown> = {
    schedule: (holdfast) => schedule(holdfast, 'job:a', HOURLY, job),
    scheduleEach: (holdfast) => {
      const { everyMs, ...options } = HOURLY
      return scheduleEach(holdfast, 'job', { ...options, list: () => [{ id: 'a', everyMs }] }, job)
    },
    runTick: async (holdfast) => {
      const options = { everyMs: HOUR_MS, retryFailed: true }
      await cluster.work(Math.max(0, -seconds() * 1000))
      while (seconds() < 70) {
        await runTick(holdfast, 'job:a', options, job).catch(() => undefined)
        await cluster.work(7000)
      }
    },
  }

  it.each(Object.entries(STARTS))('keeps other runs of %s out until it ends', async (_, start) => {
    void start(machine(outage(5, 17)))
    await until(1)
    // These reach the server again before the first process does.
    for (const other of [outage(2, 16), outage(2, 16)]) void start(machine(other))
    await until(40)
    const [run] = (await cluster.report()).runs
    expect(run).toMatchObject({ outcome: 'running', attempt: 1 })
    expect((await holder('job:a'))?.about.standsInFor).toEqual({
      identity: run?.identity,
      fence: run?.fence,
    })
    await until(90)
    expect(calls).toMatchObject([{ attempt: 1, to: 50 }, { attempt: 2 }])
    expect(calls[1]?.from).toBeGreaterThanOrEqual(50)
    expect(codes()).toEqual(['outlived-lease'])
    expect(await holder('job:a')).toBeUndefined()
  })

  it.each([
    ['failed', 2],
    ['waited', 9],
  ])('keeps them out if dead holders are detected, and their reads have %s', async (_, from) => {
    const [first, other] = [machine(outage(5, 19)), machine(outage(from, 16))]
    Object.assign(other.engine, { detectsDeadHolders: true })
    schedule(first, 'job', HOURLY, job)
    await until(1)
    schedule(other, 'job', HOURLY, job)
    await until(40)
    expect((await cluster.report()).runs).toMatchObject([{ outcome: 'running', attempt: 1 }])
    await until(90)
    expect(calls).toMatchObject([{ attempt: 1, to: 50 }, { attempt: 2 }])
    expect(calls[1]?.from).toBeGreaterThanOrEqual(50)
  })

  it('keeps out a process that starts as the outage ends, if dead holders are detected', async () => {
    await replicas([outage(5, 19)])
    await until(16)
    const late = machine()
    Object.assign(late.engine, { detectsDeadHolders: true })
    schedule(late, 'job', HOURLY, job)
    await until(90)
    expect(calls).toMatchObject([{ attempt: 1, to: 50 }, { attempt: 2 }])
    expect(calls[1]?.from).toBeGreaterThanOrEqual(50)
  })

  it('is interrupted although it returns, with its real duration and its own token', async () => {
    let context!: JobRunContext
    firstRun = (given) => {
      context = given
      return cluster.work(50_000)
    }
    const onError = vi.fn()
    await replicas([outage(5, 17)], { retryDelayMs: 60_000, onError })
    await until(49)
    expect(context.signal.reason).toMatchObject({ reason: 'expired' })
    expect((await holder())?.fence).toBeGreaterThan(context.fence)
    expect(onError).not.toHaveBeenCalled()
    await until(120)
    expect(calls[1]?.from).toSatisfy((from) => from >= 110 && from < 111)
    expect(onError).toHaveBeenCalledExactlyOnceWith(context.signal.reason, expect.anything())
    expect((await cluster.report()).runs).toMatchObject([
      { outcome: 'succeeded' },
      { outcome: 'interrupted', durationMs: 50_000 },
    ])
  })

  it('holds the mutex again after a second outage', async () => {
    const plan = [...outage(5, 17), ...outage(25, 40)]
    await replicas([plan, plan])
    await until(60)
    expect(calls).toMatchObject([{ to: 50 }, { attempt: 2 }])
    expect(calls[1]?.from).toBeGreaterThanOrEqual(50)
  })

  it('goes before a caller that queued for the mutex earlier', async () => {
    await replicas([outage(5, 25)])
    watch(cluster.observer.mutex('job').run(() => cluster.work(20_000)))
    const waiter = watch(cluster.observer.mutex('job').run(seconds))
    await until(60)
    expect(waiter.value).toBe(50)
  })

  it.each([
    ['ends as the server returns', () => cluster.work(3_700_000), 3700],
    ['hangs', hang, 3700 + 1800],
  ])('does not cost a tick of the outage if it %s', async (_, work, from) => {
    firstRun = work
    await replicas([outage(5, 3700)], { retries: 0 })
    await until(from + 5)
    expect(await cluster.runs()).toEqual(['3600000/1 interrupted', '7200000/1 succeeded'])
  })

  it('keeps trying for a stand-in after an unrecognized error', async () => {
    const { first } = await replicas([outage(5, 17), outage(5, 17)])
    await until(16)
    vi.spyOn(first.engine, 'acquire').mockRejectedValueOnce(new Error('unknown'))
    await until(60)
    expect(calls[1]?.from).toBeGreaterThanOrEqual(50)
  })

  it('logs such an error if it lasts', async () => {
    firstRun = hang
    const { first } = await replicas([outage(5, 17)])
    await until(16)
    vi.spyOn(first.engine, 'acquire').mockRejectedValue(new Error('unknown'))
    await until(60)
    expect(warnings).toEqual([expect.stringMatching(/^lasting-failure: Acquiring "job" .*unknown/)])
  })

  it('keeps its duration and retry delay if its claim was slow', async () => {
    const first = machine(outage(5, 17))
    const read = records(first).read.bind(records(first))
    const slow = vi.spyOn(records(first), 'read')
    schedule(first, 'job', { ...HOURLY, retryDelayMs: 60_000 }, job)
    await until(-0.1)
    slow.mockImplementation((kind, name) => cluster.work(1500).then(() => read(kind, name)))
    await until(4)
    slow.mockRestore()
    await until(120)
    const { durationMs } = (await cluster.report()).runs[1]!
    expect(durationMs).toBeGreaterThan(48_000)
    expect(calls[1]!.from - calls[0]!.to!).toBeGreaterThanOrEqual(60)
  })

  it('leaves its slot to the other rows', async () => {
    firstRun = hang
    const list = () => ['a', 'b'].map((id) => ({ id, everyMs: HOUR_MS }))
    scheduleEach(machine(outage(5, 17)), 'job', { list, concurrency: 1, onError: () => {} }, job)
    await until(90)
    expect(calls).toHaveLength(2)
    const holders = await Promise.all(['job:a', 'job:b'].map(holder))
    expect(holders.filter((each) => each?.about.standsInFor)).toHaveLength(1)
  })

  it('restores a lost history, so that the retry survives a deployment', async () => {
    const { first } = await replicas([outage(5, 17)])
    await until(15)
    await cluster.overwrite('job', '{}')
    await until(20)
    expect(await cluster.runs()).toEqual(['3600000/1 running'])
    watch(first.close({ finishMs: 40_000 }))
    await until(60)
    const ended = { outcome: 'interrupted', durationMs: 50_000 }
    expect((await cluster.report()).runs).toMatchObject([ended])
    schedule(machine(), 'job', HOURLY, job)
    await until(61)
    expect(calls[1]).toMatchObject({ attempt: 2 })
  })

  it('does not restore a history that was forgotten', async () => {
    firstRun = () => cluster.work(600_000)
    const { handle } = await replicas([outage(5, 17)])
    void handle.stop()
    await until(15)
    await cluster.observer.forgetJob('job')
    await until(20)
    expect(await cluster.observer.jobs()).toEqual([])
    // By then, its tombstone has expired.
    await until(700)
    expect(await cluster.observer.jobs()).toEqual([])
  })

  it('needs no stand-in if it stops at its signal, or ends during the outage', async () => {
    for (const work of [
      (c: JobRunContext) => cluster.work(1e9, c.signal),
      () => cluster.work(16_000),
    ]) {
      cluster = new JobCluster()
      calls = []
      firstRun = work
      await until(-10)
      await replicas([outage(5, 17)])
      await until(19)
      expect([calls.length, codes()]).toEqual([2, []])
    }
  })
})

describe.each<[string, (holdfast: Holdfast, options: object) => unknown]>([
  ['schedule', (holdfast, options) => schedule(holdfast, 'job:a', { ...HOURLY, ...options }, job)],
  [
    'scheduleEach',
    (holdfast, options) =>
      scheduleEach(
        holdfast,
        'job',
        { ...options, list: () => [{ id: 'a', everyMs: HOUR_MS }] },
        job,
      ),
  ],
])('a run of %s that was recorded as interrupted while its function ran', (_, start) => {
  const options = { maxHoldMs: 20_000, retries: 0, onError() {} }

  it('is marked once that function returns', async () => {
    firstRun = () => cluster.work(600_000)
    start(machine(), options)
    await until(599)
    const { runs } = await cluster.report()
    expect(runs).toMatchObject([{ outcome: 'interrupted' }])
    expect(runs[0]).not.toHaveProperty('returned')
    await until(601)
    expect((await cluster.report()).runs).toEqual([{ ...runs[0], returned: true }])
    await until(3601)
    expect(await cluster.runs()).toEqual(['3600000/1 interrupted', '7200000/1 succeeded'])
  })

  it('is not marked if that function throws', async () => {
    firstRun = ({ signal }) => cluster.work(600_000).then(() => signal.throwIfAborted())
    start(machine(), options)
    await until(700)
    expect((await cluster.report()).runs[0]).not.toHaveProperty('returned')
  })
})

describe('a stand-in', () => {
  beforeEach(() => {
    firstRun = hang
  })

  it.each([
    ['half of the period', {}, 17 + 1800],
    ['an hour at most', { everyMs: undefined, cron: '0 1 * * *', timezone: 'UTC' }, 17 + 3600],
    ['a minute at least', { everyMs: 20_000 }, 17 + 60],
    ['the same with an infinite maxHoldMs', { maxHoldMs: Number.POSITIVE_INFINITY }, 17 + 1800],
    ["until maxHoldMs after the run's start", { maxHoldMs: 40_000 }, 40],
  ])('lasts %s', async (_, options, end) => {
    await replicas([outage(5, 17)], options)
    await until(end - 1)
    expect(calls).toHaveLength(1)
    await until(end + 3)
    expect(calls[1]).toMatchObject({ attempt: 2 })
  })

  it('is not acquired if maxHoldMs passes during the outage', async () => {
    await replicas([outage(5, 30)], { maxHoldMs: 20_000 })
    await until(32)
    expect([calls.length, codes()]).toEqual([2, []])
  })

  it('is not acquired after a forced release', async () => {
    await replicas([[]])
    await cluster.observer.forceRelease('job')
    await until(6)
    expect([calls.length, codes()]).toEqual([2, []])
  })

  it.each(['identity', 'fence'] as const)("ends if the run's %s is force-released", async (key) => {
    await replicas([outage(5, 17)])
    await until(20)
    const [run] = (await cluster.report()).runs
    const { broken } = await cluster.observer.forceRelease('job', { only: [run![key]] })
    expect(broken).toHaveLength(1)
    await until(25)
    expect(calls[1]).toMatchObject({ attempt: 2 })
  })

  it('ends if the job asks for its own mutex', async () => {
    let cleanedAt: number | undefined
    firstRun = async () => {
      await cluster.work(20_000)
      cleanedAt = await first.mutex('job').run(seconds)
    }
    const { first } = await replicas([outage(5, 17)])
    await until(25)
    expect(cleanedAt).toBe(20)
  })

  it.each([0, 8000])('ends if an abort listener asks for the mutex after %i ms', async (ms) => {
    let cleanedAt: number | undefined
    firstRun = async ({ signal }) => {
      const options = { throughOutages: true }
      const cleanUp = () =>
        first.mutex('ledger').run(() => first.mutex('job').run(seconds, options), options)
      cleanedAt = await new Promise((resolve) => {
        signal.addEventListener('abort', () => resolve(cluster.work(ms).then(cleanUp)))
      })
    }
    const { first } = await replicas([outage(5, 17)])
    await until(25)
    expect(cleanedAt).toBeLessThan(22)
  })

  it('does not hold up an abort listener that stops the schedule', async () => {
    firstRun = ({ signal }) =>
      new Promise((resolve) => signal.addEventListener('abort', () => resolve(handle.stop())))
    const { handle } = await replicas([outage(5, 17)])
    await until(20)
    expect(calls[0]?.to).toBeLessThan(14)
  })

  it('lets such a listener wait for the run if close has aborted it', async () => {
    let runs: string[] | undefined
    firstRun = ({ signal }) => {
      signal.addEventListener('abort', () => {
        void handle.stop().then(async () => (runs = await cluster.runs()))
      })
      return cluster.work(1e9, signal).catch(() => cluster.work(200))
    }
    const { first, handle } = await replicas([[]])
    watch(first.close())
    await until(1.1)
    expect(runs).toBeUndefined()
    await until(2)
    expect(runs).toEqual(['3600000/1 interrupted'])
  })

  it('does not give way to other calls of its process', async () => {
    const { first } = await replicas([[...outage(5, 17), ...outage(25, 40)]])
    await until(20)
    watch(first.mutex('job').run(() => {}, { throughOutages: true }))
    await until(100)
    expect([calls.length, (await holder())?.about.standsInFor]).toEqual([1, expect.anything()])
  })

  it('ends if the job releases its lease', async () => {
    firstRun = ({ lease }) =>
      cluster
        .work(20_000)
        .then(() => lease.release())
        .then(hang)
    await replicas([outage(5, 17)])
    await until(22)
    expect(calls[1]).toMatchObject({ attempt: 2 })
  })
})

describe('a shutdown during a stand-in', () => {
  it('waits for the function, and then frees the mutex', async () => {
    const { first, handle } = await replicas([outage(5, 17)])
    await until(30)
    const ends = [watch(handle.stop()), watch(first.close({ finishMs: 25_000 }))]
    await until(49)
    expect(ends.map(({ settled }) => settled)).toEqual([false, false])
    await until(51)
    expect(ends.map(({ settled }) => settled)).toEqual([true, true])
    expect([await holder(), codes()]).toEqual([undefined, ['outlived-lease']])
  })

  it.each([8, 15])('waits for the function if it begins at %i s of the outage', async (at) => {
    const { first } = await replicas([outage(5, 17), outage(5, 17)])
    await until(at)
    const closed = watch(first.close({ finishMs: 60_000 }))
    await until(49)
    expect([closed.settled, calls.length]).toEqual([false, 1])
    await until(52)
    expect([closed.settled, calls.length]).toEqual([true, 2])
  })

  it('leaves it to expire if the function outlasts finishMs', async () => {
    const { first } = await replicas([outage(5, 17)])
    await until(20)
    const closed = watch(first.close({ finishMs: 1000 }))
    await until(23)
    expect([closed.settled, await holder()]).toEqual([true, expect.anything()])
    expect(warnings[1]).toMatch(/^closed-during-work: .* will be retried/)
    await until(32)
    expect(await holder()).toBeUndefined()
  })

  it('ends after finishMs if the server stays down', async () => {
    firstRun = hang
    const { first, handle } = await replicas([outage(5)])
    await until(20)
    const ends = [watch(handle.stop()), watch(first.close({ finishMs: 1000 }))]
    await until(25)
    expect(ends.map(({ settled }) => settled)).toEqual([true, true])
  })
})

describe('the retry of a killed run', () => {
  beforeEach(() => {
    firstRun = hang
  })

  it('starts when its lease expires, if a standby has watched that', async () => {
    await replicas([outage(2), []])
    await until(11)
    expect(calls[1]).toMatchObject({ attempt: 2 })
  })

  it.each([
    [10_000, 5],
    [60_000, 5],
    [500, 0.25],
  ])('waits once on a process that starts later (ttlMs: %i)', async (ttlMs, wait) => {
    await replicas([outage(2)], { ttlMs })
    await until(100)
    schedule(machine(), 'job', { ...HOURLY, ttlMs }, job)
    await until(110)
    expect(calls[1]?.from).toSatisfy((from) => from >= 100 + wait && from <= 101 + wait)
  })

  it('does not wait in a call of runTick that has seen no outage', async () => {
    await replicas([outage(2)])
    await until(100)
    watch(runTick(machine(), 'job', { everyMs: HOUR_MS, retryFailed: true }, job))
    await until(110)
    expect(calls[1]).toMatchObject({ attempt: 2, from: 100 })
  })
})

it.each([
  [1, 'The job will be retried.'],
  [0, 'Retry the work, or give the shutdown a longer finishMs.'],
])('tells a job with %i retries what follows a shutdown', async (retries, advice) => {
  firstRun = ({ signal }) => cluster.work(1e9, signal)
  const onError = vi.fn()
  const { first } = await replicas([[]], { retries, onError })
  watch(first.close({ finishMs: 1000 }))
  await until(5)
  expect(onError.mock.calls[0]?.[0].message).toBe(
    `Holdfast shut down before the work under lock "job" ended. ${advice}`,
  )
})
