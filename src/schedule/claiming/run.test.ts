import { setImmediate } from 'node:timers/promises'
import type { Holdfast } from 'holdfast'
import { type JobContext, schedule } from 'holdfast/schedule'
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { JobCluster, records } from '../../../test/support/jobs/jobs.ts'
import { watch } from '../../../test/support/simulation/rig.ts'

let cluster: JobCluster
let ticks: number[]
const onError = vi.fn()
const MINUTE = { everyMs: 60_000, onError }
const job = ({ tick }: JobContext): unknown => ticks.push(tick.getTime())
const hang = () => new Promise(() => {})
const until = (time: number) => cluster.clock.advance(time - cluster.clock.now())

beforeEach(() => {
  cluster = new JobCluster()
  ticks = []
  onError.mockReset()
})

/** The next write takes effect at once, but its reply takes `ms`. */
function delayReply(holdfast: Holdfast, ms: number) {
  return vi.spyOn(records(holdfast), 'write').mockImplementationOnce(async (...args) => {
    const isStored = await records(cluster.observer).write(...args)
    return await cluster.work(ms).then(() => isStored)
  })
}

describe('a claimed tick', () => {
  it.each(['stop', 'drain', 'close'])('is left to a later process after %s', async (how) => {
    const holdfast = cluster.machine({ lockDelayMs: 50_000 })
    const handle = schedule(holdfast, 'job', MINUTE, job)
    await until(1000)
    delayReply(holdfast, 100)
    await until(60_050)
    const options = how === 'drain' ? { finishMs: 9000 } : {}
    const stopped = watch(how === 'stop' ? handle.stop() : holdfast.close(options))
    await until(60_100)
    expect([stopped.settled, ticks, await cluster.runs()]).toEqual([true, [], []])
    await until(70_000)
    schedule(cluster.machine(), 'job', MINUTE, job)
    await until(70_001)
    expect([ticks, await cluster.runs()]).toEqual([[60_000], ['60000/1 succeeded']])
    expect(onError).not.toHaveBeenCalled()
  })

  it('keeps its attempt number if it is a retry', async () => {
    const holdfast = cluster.machine()
    const options = { ...MINUTE, retries: 1 }
    schedule(holdfast, 'job', options, () => Promise.reject(new Error('no disk')))
    await until(60_001)
    delayReply(holdfast, 1000)
    await until(62_000)
    await holdfast.close()
    schedule(cluster.machine(), 'job', options, job)
    await until(65_000)
    expect(await cluster.runs()).toEqual(['60000/1 failed', '60000/2 succeeded'])
  })

  it.each([
    ['the engine is unreachable', 100],
    ['its lease has expired', 15_000],
  ])('is reported if it cannot be handed back because %s', async (_, replyMs) => {
    const holdfast = cluster.machine({ plan: [{ fromMs: 60_001, refuse: 1 }] })
    const handle = schedule(holdfast, 'job', MINUTE, job)
    await until(1000)
    delayReply(holdfast, replyMs)
    await until(60_050)
    const stopped = watch(handle.stop())
    await until(80_000)
    expect([stopped.settled, ticks]).toEqual([true, []])
    const error = { message: expect.stringContaining('did not start') }
    expect(onError.mock.calls).toMatchObject([[error, { tick: new Date(60_000) }]])
  })

  it('is listed as missed if a later tick has run before it could be handed back', async () => {
    const holdfast = cluster.machine({ plan: [{ fromMs: 60_001, untilMs: 190_000, refuse: 1 }] })
    schedule(holdfast, 'job', MINUTE, job)
    await until(1000)
    delayReply(holdfast, 20_000)
    await until(61_000)
    schedule(cluster.machine(), 'job', MINUTE, job)
    await until(200_000)
    expect(await cluster.runs()).toEqual(['120000/1 succeeded', '180000/1 succeeded'])
    expect((await cluster.report()).skipped).toEqual([
      { from: 60_000, to: 60_000, reason: 'missed' },
    ])
  })

  it('takes its place among the later skips when it is listed as missed', async () => {
    const holdfast = cluster.machine({ plan: [{ fromMs: 60_001, untilMs: 190_000, refuse: 1 }] })
    schedule(holdfast, 'job', MINUTE, job)
    await until(1000)
    delayReply(holdfast, 20_000)
    await until(181_000)
    schedule(cluster.machine(), 'job', MINUTE, job)
    await until(200_000)
    expect((await cluster.report()).skipped.map(({ from }) => from)).toEqual([120_000, 60_000])
  })

  it('is not listed as missed if it is a retry that a later tick has superseded', async () => {
    const holdfast = cluster.machine({ plan: [{ fromMs: 63_000, untilMs: 190_000, refuse: 1 }] })
    const options = { ...MINUTE, retries: 1 }
    schedule(holdfast, 'job', options, () => Promise.reject(new Error('no disk')))
    await until(60_001)
    delayReply(holdfast, 20_000)
    await until(64_000)
    schedule(cluster.machine(), 'job', options, job)
    await until(185_000)
    expect(await cluster.runs()).toContain('60000/2 interrupted')
    await until(200_000)
    expect(await cluster.runs()).not.toContain('60000/2 interrupted')
    expect((await cluster.report()).skipped).toEqual([])
  })

  it('still runs after a later tick if it is a request', async () => {
    const holdfast = cluster.machine({ plan: [{ fromMs: 15_000, untilMs: 70_000, refuse: 1 }] })
    schedule(holdfast, 'job', MINUTE, job)
    await until(10_000)
    delayReply(holdfast, 20_000)
    await cluster.observer.runJob('job', { timeoutMs: 0 })
    await until(16_000)
    schedule(cluster.machine(), 'job', MINUTE, job)
    await until(110_000)
    expect(await cluster.runs()).toEqual(['60000/1 succeeded', '10001/1 succeeded'])
  })
})

describe('a run with a slow claim', () => {
  /** Delays the read from which the next run gets its start time. */
  function delayRead(holdfast: Holdfast, requestMs: number, replyMs: number) {
    const spy = vi.spyOn(records(holdfast), 'read').mockImplementation(async (kind, name) => {
      const isClaim = name === 'job' && (await cluster.observer.inspect(name))?.holders.length === 1
      if (!isClaim) return await records(cluster.observer).read(kind, name)
      spy.mockRestore()
      await cluster.work(requestMs)
      const record = await records(cluster.observer).read(kind, name)
      return await cluster.work(replyMs).then(() => record)
    })
  }

  it.each([
    ['the reply to its write', (holdfast: Holdfast) => delayReply(holdfast, 2000)],
    ['the reply to its read', (holdfast: Holdfast) => delayRead(holdfast, 0, 2000)],
    ['the request of its read', (holdfast: Holdfast) => delayRead(holdfast, 2000, 0)],
  ])('is retried retryDelayMs after its failure if %s was late', async (_, delay) => {
    const holdfast = cluster.machine()
    const options = { ...MINUTE, retries: 1, retryDelayMs: 3000, startDeadlineMs: 5200 }
    schedule(holdfast, 'job', options, async () => {
      await cluster.work(100)
      throw new Error('no disk')
    })
    await until(1000)
    delay(holdfast)
    await until(62_050)
    schedule(cluster.machine(), 'job', options, job)
    await until(65_099)
    expect(await cluster.runs()).toEqual(['60000/1 failed'])
    await until(65_101)
    expect(await cluster.runs()).toEqual(['60000/1 failed', '60000/2 succeeded'])
  })

  it('records when the job started and how long it took if it is owed a retry', async () => {
    const holdfast = cluster.machine()
    schedule(holdfast, 'job', { ...MINUTE, retries: 1 }, async () => {
      await cluster.work(100)
      throw new Error('no disk')
    })
    await until(1000)
    delayReply(holdfast, 2000)
    await until(62_200)
    expect((await cluster.report()).runs).toMatchObject([{ startedAt: 62_000, durationMs: 100 }])
  })

  it('is retried in time if its clock stepped forward during that claim', async () => {
    let stepMs = 0
    const clock = {
      now: () => cluster.clock.now() + stepMs,
      setTimer: cluster.clock.setTimer.bind(cluster.clock),
    }
    const holdfast = cluster.machine({ clock })
    const options = { ...MINUTE, retries: 1, retryDelayMs: 3000, startDeadlineMs: 5000 }
    schedule(holdfast, 'job', options, vi.fn().mockRejectedValueOnce(new Error('no disk')))
    await until(1000)
    delayReply(holdfast, 100)
    await until(60_050)
    stepMs = 3000
    await until(63_099)
    expect((await cluster.report()).runs).toMatchObject([{ startedAt: 60_100, durationMs: 0 }])
    await until(65_000)
    expect(await cluster.runs()).toEqual(['60000/1 failed', '60000/2 succeeded'])
  })

  it('skips no tick that passed before it began, even if its retry is too late', async () => {
    const holdfast = cluster.machine()
    const options = { everyMs: 2000, retries: 1, retryDelayMs: 3000, startDeadlineMs: 3000 }
    const failsOnce = vi.fn().mockRejectedValueOnce(new Error('no disk'))
    schedule(holdfast, 'job', { ...options, onError }, failsOnce)
    await until(1000)
    delayReply(holdfast, 2500)
    await until(5000)
    expect(await cluster.runs()).toEqual(['2000/1 failed', '4000/1 succeeded'])
  })

  it('skips no tick that it has reached only because of that claim', async () => {
    const holdfast = cluster.machine()
    schedule(holdfast, 'job', { everyMs: 2000, retries: 1 }, () => cluster.work(1000))
    await until(1000)
    delayReply(holdfast, 1500)
    await until(5900)
    expect(await cluster.runs()).toEqual(['2000/1 succeeded', '4000/1 succeeded'])
  })
})

describe('a hung run', () => {
  it.each([
    ['overdue', { maxHoldMs: 5000 }],
    ['refused', {}],
  ])('is abandoned when its lease ends (%s)', async (reason, options) => {
    const holdfast = cluster.machine()
    schedule(holdfast, 'job', { ...MINUTE, ...options }, vi.fn(job).mockImplementationOnce(hang))
    await until(64_000)
    if (reason === 'refused') await cluster.observer.forceRelease('job')
    await until(69_000)
    expect(onError.mock.calls).toMatchObject([[{ reason }, { tick: new Date(60_000) }]])
    const recorded = { outcome: 'interrupted', error: expect.stringContaining('signaled to stop') }
    expect((await cluster.report()).runs).toMatchObject([recorded])
    await until(121_000)
    expect(ticks).toEqual([120_000])
  })

  it('does not delay stop beyond its lease, and cannot change its outcome later', async () => {
    const late = () => cluster.work(20_000).then(() => Promise.reject(new Error('late')))
    const handle = schedule(cluster.machine(), 'job', { ...MINUTE, maxHoldMs: 5000 }, late)
    await until(61_000)
    const stopped = watch(handle.stop())
    await until(65_000)
    expect(stopped.settled).toBe(true)
    await until(90_000)
    expect([await cluster.runs(), onError.mock.calls.length]).toEqual([['60000/1 interrupted'], 1])
  })

  it('causes no unhandled rejection if it returns after it was abandoned', async () => {
    const onRejection = vi.fn()
    process.on('unhandledRejection', onRejection)
    try {
      schedule(cluster.machine(), 'job', { ...MINUTE, maxHoldMs: 1000 }, () => cluster.work(2000))
      await until(63_000)
      await setImmediate()
    } finally {
      process.off('unhandledRejection', onRejection)
    }
    expect(await cluster.runs()).toEqual(['60000/1 interrupted'])
    expect(onRejection).not.toHaveBeenCalled()
  })

  it('is reported without waiting for a write once its lease is lost', async () => {
    const holdfast = cluster.machine()
    schedule(holdfast, 'job', { ...MINUTE, ttlMs: 3000 }, hang)
    await until(60_500)
    delayReply(holdfast, 5000)
    await cluster.observer.forceRelease('job')
    await until(62_000)
    expect(onError.mock.calls).toMatchObject([[{ reason: 'refused' }, { attempt: 1 }]])
  })

  it('is reported and recorded before close resolves', async () => {
    const holdfast = cluster.machine()
    schedule(holdfast, 'job', MINUTE, hang)
    await until(61_000)
    await holdfast.close()
    expect(onError.mock.calls).toMatchObject([[{ code: 'HOLDFAST_CLOSED' }, { attempt: 1 }]])
    expect((await cluster.report()).runs).toMatchObject([
      { outcome: 'interrupted', durationMs: 1000 },
    ])
    expect(await cluster.observer.inspect('job')).toBeNull()
  })

  it('is abandoned if it releases its own lease', async () => {
    schedule(cluster.machine(), 'job', MINUTE, ({ lease }) => lease.release().then(hang))
    await until(121_000)
    expect(await cluster.runs()).toEqual(['60000/1 interrupted', '120000/1 interrupted'])
    expect(onError.mock.calls[0]?.[0].message).toContain('released its own lease')
  })
})

it('lets a job extend its lease to cover a period without renewals', async () => {
  const holdfast = cluster.machine({ plan: [{ fromMs: 60_001, untilMs: 90_000, refuse: 1 }] })
  schedule(holdfast, 'job', MINUTE, async ({ lease }) => {
    await lease.renew({ ttlMs: 50_000 })
    await cluster.work(30_000)
  })
  await until(100_000)
  expect(await cluster.runs()).toEqual(['60000/1 succeeded'])
})

it("records a run's real duration if its clock stepped forward past the lease", async () => {
  let stepMs = 0
  const clock = {
    now: () => cluster.clock.now() + stepMs,
    setTimer: cluster.clock.setTimer.bind(cluster.clock),
  }
  schedule(cluster.machine({ clock }), 'job', { ...MINUTE, ttlMs: 30_000 }, async () => {
    await cluster.work(2000)
    stepMs = 3_600_000
  })
  await until(65_000)
  expect((await cluster.report()).runs).toMatchObject([{ startedAt: 60_000, durationMs: 2000 }])
})
