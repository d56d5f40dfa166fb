import { describe, expect, it, vi } from 'vitest'
import { rig, watch } from '../../../test/support/simulation/rig.ts'
import { sleep } from '../contract/clock.ts'
import type { Holdfast } from '../holdfast.ts'
import type { AcquireOptions } from '../options/options.ts'

function setUp() {
  const { clock, process } = rig()
  const { holdfast: a, engine, events } = process()
  return { clock, a, b: process().holdfast, engine, events, onWaiter: vi.fn() }
}

type Acquire = (holdfast: Holdfast, options?: AcquireOptions) => Promise<{ held: boolean }>

const KINDS: Record<string, Acquire> = {
  mutex: (each, options) => each.mutex('k').acquire(options),
  handover: (each, options) => each.mutex('k', { handover: true }).acquire(options),
  semaphore: (each, options) => each.semaphore('k', { capacity: 1 }).acquire(options),
  'read lock': (each, options) =>
    each.readWriteLock('k')[options?.onWaiter ? 'read' : 'write'].acquire(options),
  election: (each, options) => each.election('k').campaign(options),
  all: (each, options) => each.all(['k', 'l']).acquire(options),
}

describe.each(Object.entries(KINDS))('onWaiter of %s', (_, acquire) => {
  it.each(['a', 'b'] as const)('is called once for a waiter in process %s', async (process) => {
    const { clock, onWaiter, ...processes } = setUp()
    const lease = await acquire(processes.a, { onWaiter, ttlMs: 300 })
    watch(acquire(processes[process], { timeoutMs: 0 }))
    await clock.advance(2010)
    expect(onWaiter).not.toHaveBeenCalled()
    watch(acquire(processes[process], { ttlMs: 300 }))
    await clock.advance(100)
    expect(onWaiter).toHaveBeenCalledOnce()
    const inspect = vi.spyOn(processes.engine, 'inspect')
    await clock.advance(3000)
    expect(onWaiter.mock.calls).toEqual([[{ name: 'k' }]])
    expect([lease.held, inspect.mock.calls.length]).toEqual([true, 0])
  })

  it('is called immediately for a waiter of the same Holdfast', async () => {
    const { clock, a, onWaiter } = setUp()
    await acquire(a, { onWaiter })
    await clock.advance(100)
    watch(acquire(a))
    await clock.advance(1)
    expect(onWaiter).toHaveBeenCalledOnce()
  })
})

describe('onWaiter', () => {
  it.each([false, true])('polls once for a burst of waiters (handover: %s)', async (handover) => {
    const { clock, a, engine, onWaiter } = setUp()
    await a.mutex('k').acquire({ onWaiter })
    await clock.advance(100)
    const inspect = vi.spyOn(engine, 'inspect')
    for (let count = 0; count < 50; count++) watch(a.mutex('k', { handover }).acquire())
    await clock.advance(1)
    expect([onWaiter.mock.calls.length, inspect.mock.calls.length]).toEqual([1, 1])
  })

  it('is called within a second with renew: false, or by the end of renew()', async () => {
    const { clock, a, b, onWaiter } = setUp()
    const options = { onWaiter, renew: false, ttlMs: 3_600_000 }
    const lease = await a.mutex('k', options).acquire()
    await a.mutex('l', options).acquire()
    await clock.advance(1)
    for (const name of ['k', 'l']) watch(b.mutex(name).acquire())
    await clock.advance(1)
    await lease.renew()
    expect(onWaiter).toHaveBeenCalledTimes(1)
    await clock.advance(1000)
    expect(onWaiter).toHaveBeenCalledTimes(2)
  })

  it.each([false, true])('sees waiters that precede the grant (handover: %s)', async (handover) => {
    const { clock, a } = setUp()
    const notified: number[] = []
    for (const index of [0, 1, 2]) {
      const onWaiter = () => notified.push(index)
      watch(a.mutex('k', { handover }).run(() => sleep(clock, 10), { onWaiter }))
    }
    await clock.advance(2000)
    expect(notified).toEqual([0, 1])
  })

  it('is called once for all(), and only after every lock is held', async () => {
    const { clock, a, b, onWaiter } = setUp()
    const last = await b.mutex('l').acquire()
    watch(a.all(['k', 'l']).acquire({ onWaiter }))
    await clock.advance(1)
    for (const name of ['k', 'l']) watch(b.mutex(name).acquire())
    await clock.advance(5000)
    expect(onWaiter).not.toHaveBeenCalled()
    await last.release()
    await clock.advance(5000)
    expect(onWaiter).toHaveBeenCalledOnce()
  })

  it('of a reentrant run is active only until that run ends', async () => {
    const { clock, a, b, onWaiter } = setUp()
    const [ended, running] = [vi.fn(), vi.fn()]
    const mutex = a.mutex('k', { onWaiter })
    const work = async () => {
      await mutex.run(() => {}, { reentrant: true, onWaiter: ended })
      await mutex.run(() => sleep(clock, 2000), { reentrant: true, onWaiter: running })
      await mutex.run(() => sleep(clock, 2000), { reentrant: true, onWaiter })
    }
    watch(mutex.run(work))
    await clock.advance(1)
    watch(b.mutex('k').acquire())
    await clock.advance(5000)
    expect([ended, running, onWaiter].map(({ mock }) => mock.calls.length)).toEqual([0, 1, 1])
  })

  it('survives a failed poll, and reports a rejection as an event', async () => {
    const { clock, a, b, engine, events } = setUp()
    vi.spyOn(engine, 'inspect').mockRejectedValueOnce(new Error('down')).mockResolvedValueOnce(null)
    await a.mutex('k').acquire({ onWaiter: () => Promise.reject(new Error('oops')) })
    watch(b.mutex('k').acquire())
    await clock.advance(2000)
    expect(events).toEqual(['granted: k', 'error: oops'])
  })

  it('limits concurrent polls, and skips a lease that ends during one', async () => {
    const { clock, a, b, engine, onWaiter } = setUp()
    const inspect = vi.spyOn(engine, 'inspect').mockImplementation(async (name) => {
      const state = await b.engine.inspect(name)
      return await sleep(clock, 10).then(() => state)
    })
    const names = Array.from({ length: 50 }, (_, index) => String(index))
    const [first] = await Promise.all(names.map((name) => a.mutex(name).acquire({ onWaiter })))
    for (const name of names) watch(b.mutex(name).acquire())
    await clock.advance(5)
    expect(inspect).toHaveBeenCalledTimes(8)
    await first?.release()
    await clock.advance(1100)
    expect(onWaiter).toHaveBeenCalledTimes(49)
  })

  it('leaves no timer after close', async () => {
    const { clock, a, onWaiter } = setUp()
    await a.mutex('k').acquire({ onWaiter })
    await a.close()
    expect(clock.timers).toBe(0)
  })

  it('must be a function, and needs an engine with a queue', async () => {
    const { a, engine, onWaiter } = setUp()
    expect(() => a.mutex('k', { onWaiter: true as never })).toThrow(/onWaiter must be a function/)
    Object.assign(engine, { guarantees: { ...engine.guarantees, fifo: false } })
    await expect(a.mutex('k').acquire({ onWaiter })).rejects.toThrow(/has no queue/)
  })
})
