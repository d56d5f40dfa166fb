import { type AcquireOptions, AcquireTimeoutError, type Engine, type Holdfast } from 'holdfast'
import { describe, expect, it, vi } from 'vitest'
import { rig, watch } from '../../../test/support/simulation/rig.ts'

const MINUTE_MS = 60_000
const never = () => new Promise<never>(() => {})

type Call = (holdfast: Holdfast, options?: AcquireOptions) => Promise<unknown>

/** Each hangs once it has the lock "m". */
const CALLS = {
  run: (holdfast, options) => holdfast.mutex('m').run(never, options),
  handover: (holdfast, options) => holdfast.mutex('m', { handover: true }).run(never, options),
  semaphore: (holdfast, options) => holdfast.semaphore('m', { capacity: 1 }).run(never, options),
  all: (holdfast, options) => holdfast.all(['a', 'm']).run(never, options),
  once: (holdfast, options) => holdfast.once('m', never, options),
  getOrCreate: (holdfast, options) =>
    holdfast.mutex('m').getOrCreate({ get: () => null, create: never }, options),
} satisfies Record<string, Call>

function setUp() {
  const { clock, process } = rig()
  const worker = process({ label: 'worker' }).holdfast
  const { holdfast: web, engine } = process({ label: 'web' })
  /** Resolves to the message, after the background read has had time to finish. */
  const timeOut = async (call: Call = CALLS.run, holdfast = web) => {
    const outcome = watch(call(holdfast, { timeoutMs: 1000 }))
    await clock.advance(1000)
    expect(outcome.error).toBeInstanceOf(AcquireTimeoutError)
    await clock.advance(1)
    return (outcome.error as Error).message
  }
  return { clock, worker, web, reads: vi.spyOn(engine, 'inspect'), timeOut }
}

describe.each(Object.entries<Call>(CALLS))('a timeout of %s', (_, call) => {
  it.each(['another', 'the same'])('gives the age of a holder in %s process', async (where) => {
    const { clock, worker, web, timeOut } = setUp()
    const caller = where === 'another' ? web : worker
    watch(call(worker))
    await clock.advance(90_000)
    expect(await timeOut(call, caller)).toMatch(/; held by process \d+ on .* \(worker\)[;.]/)
    expect(await timeOut(call, caller)).toMatch(
      /\(worker\) for at least 91 s.*\. Inspect the holder\. .* set maxHoldMs\. If not, raise timeoutMs\.$/,
    )
  })
})

it('gives no age from an earlier holder, or from a reading of over a minute ago', async () => {
  const { clock, worker, timeOut } = setUp()
  const first = await worker.mutex('m').acquire()
  await clock.advance(10_000)
  await timeOut()
  await first.release()
  await worker.mutex('m').acquire()
  expect(await timeOut()).not.toContain('for at least')
  await clock.advance(10_000)
  await timeOut()
  expect(await timeOut()).toContain('for at least 12 s')
  await clock.advance(MINUTE_MS)
  expect(await timeOut()).not.toContain('for at least')
})

describe('the background read', () => {
  it('runs at most once a second for all locks together', async () => {
    const { clock, worker, web, reads } = setUp()
    const names = Array.from({ length: 20 }, (_, index) => `m${index}`)
    await worker.all(names).acquire()
    for (let step = 0; step < 50; step++) {
      for (const name of names) watch(web.mutex(name).acquire({ timeoutMs: 100 }))
      await clock.advance(100)
    }
    expect(reads).toHaveBeenCalledTimes(5)
  })

  it('does not follow a grant, a call that does not wait, or a wait for an owner', async () => {
    const { clock, worker, web, reads, timeOut } = setUp()
    await worker.mutex('held').acquire()
    await worker.mutex('m').ownedBy('ann').acquire({ ttlMs: MINUTE_MS })
    await web.mutex('free').run(() => {}, { timeoutMs: 1000 })
    expect(await web.mutex('held').tryRun(never)).toMatchObject({ ran: false })
    await timeOut()
    await clock.advance(5000)
    expect(reads).not.toHaveBeenCalled()
  })

  it.each([
    [100, 1],
    [101, 0],
  ])('of a full semaphore with %i permits runs %i times', async (capacity, count) => {
    const { worker, reads, timeOut } = setUp()
    const semaphore = (holdfast: Holdfast) => holdfast.semaphore('m', { capacity })
    await Promise.all(Array.from({ length: capacity }, () => semaphore(worker).acquire()))
    const message = await timeOut((holdfast, options) => semaphore(holdfast).acquire(options))
    expect(message).toContain('(worker)')
    expect(reads).toHaveBeenCalledTimes(count)
  })

  it('skips a read-write lock, which can have any number of readers', async () => {
    const { worker, reads, timeOut } = setUp()
    await worker.readWriteLock('m').read.acquire()
    const write: Call = (holdfast, options) => holdfast.readWriteLock('m').write.acquire(options)
    expect(await timeOut(write)).toContain('(worker)')
    expect(reads).not.toHaveBeenCalled()
  })

  it('does not start once the instance closes', async () => {
    const { clock, worker, web, reads } = setUp()
    await worker.mutex('m').acquire()
    const closed = watch(CALLS.run(web, { timeoutMs: 1000 }).catch(() => web.close()))
    await clock.advance(1000)
    expect(closed.settled).toBe(true)
    await clock.advance(5000)
    expect(reads).not.toHaveBeenCalled()
  })

  it('sets a timer that keeps no process alive, and none on memory:', async () => {
    const { clock, worker, timeOut } = setUp()
    await worker.mutex('m').acquire()
    const timers = vi.spyOn(clock, 'setTimer')
    const delays = () => timers.mock.calls.filter(([, ms]) => ms === 1).map((call) => call.slice(1))
    await timeOut()
    expect(delays()).toEqual([[1, false]])
    Object.assign(clock, { isInProcess: true })
    await timeOut()
    expect(await timeOut()).toContain('for at least 2 s')
    expect(delays()).toHaveLength(1)
  })

  const FAULTS: [string, Engine['inspect'], reads: number][] = [
    ['rejects', () => Promise.reject(new Error('denied')), 2],
    [
      'throws',
      () => {
        throw new Error('not implemented')
      },
      2,
    ],
    ['finds no lock', () => Promise.resolve(null), 2],
    ['hangs', never, 1],
  ]

  // Vitest fails the run on an unhandled rejection.
  it.each(FAULTS)('only costs the age if inspect %s', async (_, inspect, count) => {
    const { clock, worker, web, reads, timeOut } = setUp()
    const errors = vi.fn()
    web.on('error', errors)
    reads.mockImplementation(inspect)
    await worker.mutex('m').acquire()
    await timeOut()
    expect(await timeOut()).toContain('(worker); 0 ahead in the queue')
    expect(reads).toHaveBeenCalledTimes(count)
    const closed = watch(web.close())
    await clock.advance(0)
    expect(closed).toEqual({ settled: true, value: undefined })
    expect(errors).not.toHaveBeenCalled()
  })
})
