import { EngineError, oncePer, UnsupportedError } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import { beforeEach, expect, it, vi } from 'vitest'
import { JobCluster, records } from '../../../test/support/jobs/jobs.ts'
import { watch } from '../../../test/support/simulation/rig.ts'

let cluster: JobCluster
beforeEach(() => {
  cluster = new JobCluster()
})

it('records the tick, host, duration and outcome of oncePer', async () => {
  await cluster.clock.advance(5000)
  void oncePer(cluster.machine().mutex('job'), 1000, () => cluster.work(300))
  await cluster.clock.advance(100)
  expect(await cluster.runs()).toEqual(['5000/1 running'])
  await cluster.clock.advance(300)
  const { host, pid } = cluster.observer.runtime
  expect(await cluster.report()).toMatchObject({
    schedule: { oncePerMs: 1000 },
    nextTick: 6000,
    runs: [{ tick: 5000, host, pid, durationMs: 300, outcome: 'succeeded' }],
  })
})

it.each([
  [new Error('cannot reach postgres://app:s3cret@db/x'), 'cannot reach postgres://…@db/x'],
  ['https://app:s3/cret@host/x failed', 'https://…@host/x failed'],
  ['404 https://api.test:8443/users/bob@corp.io', '404 https://api.test:8443/users/bob@corp.io'],
  ['in file:///app/node_modules/@a/b.js', 'in file:///app/node_modules/@a/b.js'],
  ['no s3://bucket/a@2x.png', 'no s3://bucket/a@2x.png'],
  [
    'postgres://db/x?ssl=1&sslpassword=s3#cret&a=b is down',
    'postgres://db/x?ssl=1&sslpassword=…&a=b is down',
  ],
  ['GET /v1?key=s3&X-Amz-Signature=cret&monkey=1', 'GET /v1?key=…&X-Amz-Signature=…&monkey=1'],
  ['/v1?subscription-key=a&auth_key=b&authKey=c', '/v1?subscription-key=…&auth_key=…&authKey=…'],
  ['/v1?jwt=a&X-Amz-Credential=b%2Fc&keys=1', '/v1?jwt=…&X-Amz-Credential=…&keys=1'],
  ['x'.repeat(999), `${'x'.repeat(199)}…`],
  ['word '.repeat(99), `${'word '.repeat(39)}word…`],
  [null, 'null'],
])('stores a short message without credentials (%#)', async (thrown: unknown, error) => {
  const job = () => Promise.reject(thrown)
  await expect(oncePer(cluster.machine().mutex('job'), 1000, job)).rejects.toBe(thrown)
  expect(await cluster.report()).toMatchObject({ failed: true, runs: [{ error }] })
})

it('runs silently without a history if it is off, unsupported or denied', async () => {
  const [holdfast, denied] = [cluster.machine(), cluster.machine()]
  vi.spyOn(records(denied), 'read').mockRejectedValue(new UnsupportedError('Old schema.'))
  const onError = vi.fn()
  denied.on('error', onError)
  const outcomes = await Promise.all([
    oncePer(holdfast.mutex('a'), 1000, () => 1, { history: false }),
    oncePer(holdfast.semaphore('b', { capacity: 2 }), 1000, () => 1),
    oncePer(cluster.machineWithoutRecords().mutex('c'), 1000, () => 1),
    oncePer(denied.mutex('d'), 1000, () => 1),
  ])
  expect(outcomes).toEqual(Array.from({ length: 4 }, () => ({ ran: true, value: 1 })))
  expect(await holdfast.jobs()).toEqual([])
  expect(onError).not.toHaveBeenCalled()
})

it('records a run at its end if the start could not be recorded', async () => {
  const holdfast = cluster.machine({
    plan: [{ operations: ['inspect'], refuse: 1, untilMs: 11_000 }],
  })
  const onError = vi.fn()
  holdfast.on('error', onError)
  void oncePer(holdfast.mutex('job'), 1000, () => cluster.work(7000))
  await cluster.clock.advance(13_000)
  expect((await cluster.report()).runs).toMatchObject([{ outcome: 'succeeded', durationMs: 7000 }])
  expect(onError).toHaveBeenCalledWith({ name: 'job', error: expect.any(EngineError) })
})

it('keeps the result of a job if the Holdfast closes while it is being recorded', async () => {
  const holdfast = cluster.machine()
  vi.spyOn(records(holdfast), 'write').mockReturnValue(new Promise(() => {}))
  const outcome = watch(oncePer(holdfast.mutex('job'), 1000, () => 7))
  await cluster.clock.advance(10)
  await holdfast.close()
  await cluster.clock.advance(5000)
  expect(outcome.value).toEqual({ ran: true, value: 7 })
})

it('still reports a forced release that the job did not notice', async () => {
  const holdfast = cluster.machine()
  vi.spyOn(records(holdfast), 'write').mockResolvedValue(false)
  const outcome = oncePer(holdfast.mutex('job'), 1000, () => cluster.observer.forceRelease('job'))
  await expect(outcome).rejects.toMatchObject({ reason: 'refused', completed: true })
})

it('shows a run that lost its lease as interrupted, before and after the next run', async () => {
  const mutex = cluster.machine().mutex('job', { maxHoldMs: 100 })
  const outcome = watch(oncePer(mutex, 1000, () => cluster.work(200)))
  await cluster.clock.advance(300)
  expect(outcome.error).toMatchObject({ reason: 'overdue' })
  expect(await cluster.runs()).toEqual(['0/1 interrupted'])
  await cluster.clock.advance(700)
  await oncePer(mutex, 1000, () => 1)
  expect(await cluster.runs()).toEqual(['0/1 interrupted', '1000/1 succeeded'])
})

it('records the retry of a command under the tick of its first attempt', async () => {
  const { observer } = cluster
  for (const outcome of ['failed', 'succeeded'] as const) {
    const retryOf = (await observer.readRuns('job'))?.runs[0]
    await using lease = await observer.mutex('job').acquire()
    const recorder = observer.recordRun(lease, 1000, retryOf)
    await recorder?.start()
    expect(await recorder?.finish({ outcome })).toBe(true)
    await cluster.clock.advance(200)
  }
  expect(await cluster.runs()).toEqual(['0/1 failed', '0/2 succeeded'])
})

it('keeps the history of a job that moves from oncePer to schedule', async () => {
  await oncePer(cluster.observer.mutex('job'), 1000, () => 1)
  schedule(cluster.machine(), 'job', { cron: '1 0 0 1 1 * 1970' }, () => 1)
  await cluster.clock.advance(2000)
  expect(await cluster.runs()).toEqual(['0/1 succeeded', '1000/1 succeeded'])
})

it.each([false, true])(
  'lists no run for a command that did not start (claimed: %s)',
  async (isClaimed) => {
    const { observer } = cluster
    await oncePer(observer.mutex('job'), 1000, () => 1)
    await cluster.clock.advance(1000)
    await using lease = await observer.mutex('job').acquire()
    const recorder = observer.recordRun(lease, 1000)
    if (isClaimed) await recorder?.start()
    await recorder?.handBack()
    expect(await cluster.runs()).toEqual(['0/1 succeeded'])
    expect(await cluster.report()).toMatchObject({ nextTick: 1000, failed: false })
  },
)

it('takes the start time from a second read if the first was slow', async () => {
  const holdfast = cluster.machine()
  const early = () => cluster.work(300).then(() => ({ value: null, nowMs: 0 }))
  vi.spyOn(records(holdfast), 'read').mockImplementationOnce(early)
  void oncePer(holdfast.mutex('job'), 1000, () => 1)
  await cluster.clock.advance(400)
  expect(await cluster.runs()).toEqual(['300/1 succeeded'])
})

it.each([0, 20, 40, 60, 80, 100])(
  'runs the tick that it was granted if a graceful shutdown begins after %i ms',
  async (afterMs) => {
    const holdfast = cluster.machine({ plan: [{ delayMs: 40 }] })
    const outcome = watch(oncePer(holdfast.mutex('job'), 10_000, () => 7))
    await cluster.clock.advance(afterMs)
    const closed = watch(holdfast.close({ finishMs: 60_000 }))
    const late = watch(oncePer(holdfast.mutex('other'), 10_000, () => 7))
    await cluster.clock.advance(1000)
    expect([outcome.value, closed.settled]).toEqual([{ ran: true, value: 7 }, true])
    expect(late.error).toMatchObject({ code: 'HOLDFAST_CLOSED' })
    expect((await cluster.report()).runs).toMatchObject([{ outcome: 'succeeded' }])
  },
)
