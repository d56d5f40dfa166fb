// @module-tag redis
import { connect } from 'holdfast'
import { schedule, scheduleEach } from 'holdfast/schedule'
import { afterEach, expect, it, vi } from 'vitest'
import { startServer } from '../support/servers/servers.ts'

const DAY_MS = 86_400_000

/** Each timer costs a turn of the event loop. A spy would also keep every call. */
function countTimers(): () => number {
  let timers = 0
  const fake = globalThis.setTimeout
  const counting = (action: () => void, ms: number) => fake(() => (timers++, action()), ms)
  Object.assign(globalThis, { setTimeout: Object.assign(counting, fake) })
  return () => timers
}

afterEach(() => {
  vi.useRealTimers()
})

it('renews a memory lock through an hour of fake time', async () => {
  vi.useFakeTimers()
  const holdfast = await connect('memory:')
  const renewed = await holdfast.mutex('kept').acquire({ ttlMs: 60_000 })
  const left = await holdfast.mutex('left').acquire({ ttlMs: 60_000, renew: false })
  await vi.advanceTimersByTimeAsync(3_600_000)
  expect([renewed.held, left.held]).toEqual([true, false])
  await holdfast.close()
})

it.each([
  { ttlMs: 60_000, renew: false },
  { ttlMs: 600_000, maxHoldMs: 60_000 },
])('ends a memory lease with %o after a jump of the date', async (options) => {
  vi.useFakeTimers()
  await using holdfast = await connect('memory:')
  const { signal } = await holdfast.mutex('m').acquire(options)
  const onAbort = vi.fn()
  signal.addEventListener('abort', onAbort)
  vi.setSystemTime(Date.now() + 61_000)
  await vi.advanceTimersByTimeAsync(2000)
  expect(onAbort).toHaveBeenCalledOnce()
  expect(await holdfast.mutex('m').tryAcquire()).not.toBeNull()
})

it.each([
  ['renews', { ttlMs: DAY_MS }, 50],
  ['expires', { ttlMs: 7 * DAY_MS, renew: false }, 1200],
  ['was released', { ttlMs: 7 * DAY_MS, renew: false }, 5],
])('needs few fake timers for a week with a lease that %s', async (kind, options, limit) => {
  vi.useFakeTimers()
  const timers = countTimers()
  await using holdfast = await connect('memory:')
  const lease = await holdfast.mutex('m').acquire(options)
  if (kind === 'was released') await lease.release()
  await vi.advanceTimersByTimeAsync(7 * DAY_MS)
  expect(lease.held).toBe(kind === 'renews')
  expect(timers()).toBeLessThan(limit)
})

it.each([
  ['schedule', 25_000],
  ['scheduleEach', 25_000],
])(
  'runs a week of %s with fewer than %i fake timers',
  async (kind, limit) => {
    vi.useFakeTimers({ now: Date.UTC(2027, 2, 1, 10) })
    const timers = countTimers()
    await using holdfast = await connect('memory:')
    const ticks: string[] = []
    const job = ({ tick }: { tick: Date }) => ticks.push(tick.toJSON())
    const cron = '0 9 * * MON'
    if (kind === 'schedule') schedule(holdfast, 'email', { cron }, job)
    else scheduleEach(holdfast, 'email', { list: () => [{ id: 1, cron }] }, job)
    await vi.advanceTimersByTimeAsync(7 * DAY_MS)
    expect(ticks).toEqual(['2027-03-08T09:00:00.000Z'])
    expect(timers()).toBeLessThan(limit)
  },
  120_000,
)

it('receives a request for a run within 3 s of fake time', async () => {
  vi.useFakeTimers()
  await using holdfast = await connect('memory:')
  await using operator = await connect('memory:')
  const job = vi.fn()
  schedule(holdfast, 'job', { manual: true }, job)
  await vi.advanceTimersByTimeAsync(10_000)
  const result = operator.runJob('job')
  await vi.advanceTimersByTimeAsync(3500)
  expect(job).toHaveBeenCalledOnce()
  expect(await result).toMatchObject({ status: 'started' })
})

it('keeps Redis locks on real time under fake timers', async () => {
  await using server = await startServer()
  vi.useFakeTimers()
  const holdfast = await connect(server.url)
  const lease = await holdfast.mutex('m').acquire({ ttlMs: 60_000, renew: false })
  await vi.advanceTimersByTimeAsync(3_600_000)
  expect(lease.held).toBe(true)
  await lease.release()
  await holdfast.close()
  vi.useRealTimers()
})
