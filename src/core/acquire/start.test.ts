import { type Lease, LeaseLostError } from 'holdfast'
import { describe, expect, it, vi } from 'vitest'
import { BusyWorld } from '../../../test/guarantees/simulation/busy-world.ts'
import { rig, watch } from '../../../test/support/simulation/rig.ts'
import { sleep } from '../contract/clock.ts'

const DAY_MS = 86_400_000

function setup() {
  const world = new BusyWorld()
  const { holdfast, loop, wires } = world.process()
  const other = world.process().holdfast
  const failure = (call: Promise<unknown>) =>
    world.finish(
      call.then(
        () => undefined,
        (error: unknown) => error,
      ),
    )
  /** Blocks between the next grant and the start of its work. */
  const blockAtGrant = (ms: number, then?: () => void) => {
    const off = holdfast.on('granted', () => {
      off()
      loop.block(ms)
      if (then) loop.setTimer(then, 0)
    })
  }
  return {
    world,
    holdfast,
    loop,
    wire: wires[0]!,
    other,
    mutex: holdfast.mutex('m'),
    failure,
    blockAtGrant,
  }
}

const forThirtyLocks = <T>(call: (name: string) => Promise<T>) =>
  Promise.all(Array.from({ length: 30 }, (_, at) => call(`m${at}`)))

describe('a batch of blocking callbacks', () => {
  it.each([{}, { renew: false }, { maxHoldMs: 1000 }, { timeoutMs: 0 }, { timeoutMs: 100 }])(
    'runs each callback without acquiring its lock again: %o',
    async (options) => {
      const { world, holdfast, loop } = setup()
      const granted = vi.fn()
      holdfast.on('granted', granted)
      await world.finish(
        forThirtyLocks((name) =>
          holdfast.mutex(name).run(async (lease) => {
            lease.assertHeld(900)
            loop.block(500)
          }, options),
        ),
      )
      expect(granted).toHaveBeenCalledTimes(30)
    },
  )

  it('cancels a call that waits behind other callbacks', async () => {
    const { world, holdfast, loop, mutex, other, failure } = setup()
    const controller = new AbortController()
    const { signal } = new AbortController()
    const batch = watch(
      forThirtyLocks((name) => holdfast.mutex(name).run(() => loop.block(500), { signal })),
    )
    loop.setTimer(() => controller.abort('cancelled'), 1000)
    expect(await failure(mutex.acquire({ signal: controller.signal, minHoldMs: DAY_MS }))).toBe(
      'cancelled',
    )
    await world.clock.advance(1000)
    expect(await world.finish(other.inspect('m'))).toBeNull()
    expect(batch.settled).toBe(false)
  })

  it('keeps a shorter lease of the same process alive', async () => {
    const { world, holdfast, loop, mutex } = setup()
    const lease = await world.finish(mutex.acquire({ ttlMs: 1500 }))
    await world.finish(forThirtyLocks((name) => holdfast.mutex(name).run(() => loop.block(500))))
    expect(lease.held).toBe(true)
  })

  it('renews between reentrant calls', async () => {
    const { world, loop, mutex } = setup()
    const step = () => mutex.run(() => loop.block(500), { reentrant: true })
    const held = mutex.run(async (lease) => {
      await forThirtyLocks(step)
      for (let count = 0; count < 30; count++) await step()
      return lease.held
    })
    expect(await world.finish(held)).toBe(true)
  })

  it('does not fail finished reentrant work because the next callback blocks', async () => {
    const { world, holdfast, loop, mutex } = setup()
    const call = mutex.run(() => mutex.run(() => 1, { reentrant: true }))
    watch(holdfast.mutex('slow').run(() => loop.block(12_000)))
    expect(await world.finish(call)).toBe(1)
  })

  it('fails only the callback that outlasts its lease', async () => {
    const { world, holdfast, loop } = setup()
    const calls = [0, 12_000, 0].map((ms, at) =>
      holdfast.mutex(`m${at}`).run(async () => loop.block(ms)),
    )
    const outcomes = await world.finish(Promise.allSettled(calls))
    expect(outcomes.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled'])
  })
})

describe('the order of starts', () => {
  /** Returns the promise through `depth` async functions. */
  const wrap = async <T>(promise: Promise<T>, depth: number): Promise<T> =>
    await (depth === 0 ? promise : wrap(promise, depth - 1))

  it.each([0, 3, 50])('resumes a caller behind %i awaits before the next starts', async (depth) => {
    const { world, holdfast, loop } = setup()
    const held = await world.finish(
      forThirtyLocks(async (name) => {
        const lease = await wrap(holdfast.mutex(name).acquire(), depth)
        const { held } = lease
        loop.block(2000)
        return held
      }),
      1_000_000,
    )
    expect(held).toEqual(held.map(() => true))
  })

  it.each([0, 3, 50])('ends work behind %i awaits before the next one blocks', async (depth) => {
    const { world, holdfast, loop, mutex } = setup()
    const call = mutex.run(() => wrap(Promise.resolve(1), depth))
    watch(holdfast.mutex('slow').run(() => loop.block(12_000)))
    expect(await world.finish(call)).toBe(1)
  })
})

describe('a grant that is not used in time', () => {
  it('is acquired again, without its minimum hold', async () => {
    const { world, mutex, blockAtGrant } = setup()
    blockAtGrant(11_000)
    expect(await world.finish(mutex.tryRun(({ held }) => held, { minHoldMs: DAY_MS }))).toEqual({
      ran: true,
      value: true,
    })
  })

  it('times out and reports how long the event loop was blocked', async () => {
    const { mutex, blockAtGrant, failure } = setup()
    blockAtGrant(11_000)
    expect(await failure(mutex.acquire({ timeoutMs: 5000 }))).toMatchObject({
      code: 'HOLDFAST_ACQUIRE_TIMEOUT',
      message: expect.stringMatching(/blocked.* 109\d\d ms.*worker thread/),
    })
  })

  it('keeps the original timeout across attempts', async () => {
    const { world, mutex, other, blockAtGrant, failure } = setup()
    blockAtGrant(11_000)
    const call = mutex.acquire({ timeoutMs: 15_000 })
    watch(other.mutex('m').acquire())
    expect(await failure(call)).toMatchObject({ timeoutMs: 15_000 })
    expect(world.clock.now()).toBeLessThan(15_100)
  })

  it('reports a timeout, not an engine error, if no time is left for a reply', async () => {
    const { mutex, blockAtGrant, failure, world } = setup()
    world.network.conditions = { delayMs: [100, 100] }
    blockAtGrant(11_000)
    expect(await failure(mutex.acquire({ timeoutMs: 11_300 }))).toMatchObject({
      timeoutMs: 11_300,
      blockedMs: expect.closeTo(10_975, -2),
    })
  })

  it.each(['abort', 'close'])('is released on %s', async (ending) => {
    const { world, holdfast, mutex, other, blockAtGrant, failure } = setup()
    const controller = new AbortController()
    const work = vi.fn()
    blockAtGrant(500, () => (ending === 'abort' ? controller.abort() : void holdfast.close()))
    const error = await failure(mutex.run(work, { signal: controller.signal, minHoldMs: DAY_MS }))
    expect(error).toMatchObject(
      ending === 'abort' ? { name: 'AbortError' } : { code: 'HOLDFAST_CLOSED' },
    )
    expect(work).not.toHaveBeenCalled()
    expect(await world.finish(other.inspect('m'))).toBeNull()
  })

  it.each(['in flight', 'after the grant'])('gives up if every attempt blocks %s', async (when) => {
    const { world, holdfast, loop, wire, mutex, other, failure } = setup()
    const acquire = wire.acquire.bind(wire)
    const claims = vi.spyOn(wire, 'acquire').mockImplementation((claim) => {
      const reply = acquire(claim)
      if (when === 'in flight') loop.block(11_000)
      return reply
    })
    holdfast.on('granted', () => loop.block(11_000))
    expect(await failure(mutex.tryRun(() => 1, { minHoldMs: DAY_MS }))).toMatchObject({
      code: 'HOLDFAST_LEASE_LOST',
      completed: false,
    })
    expect(claims).toHaveBeenCalledTimes(10)
    expect(await world.finish(other.inspect('m'))).toBeNull()
  })

  it('does not make tryAcquire wait for the next holder', async () => {
    const { world, loop, mutex, other } = setup()
    const call = mutex.tryAcquire()
    watch(other.mutex('m').acquire())
    loop.block(11_000)
    expect(await world.finish(call, 11_100)).toBeNull()
  })

  it.each([false, true])(
    'does not block its own waiter with minHoldMs (notification lost: %s)',
    async (isLost) => {
      const { world, loop, wire, mutex, other } = setup()
      const first = await world.finish(other.mutex('m').acquire())
      const call = mutex.run(({ held }) => held, { minHoldMs: DAY_MS })
      await world.clock.advance(10)
      loop.block(11_000)
      wire.cut.replies = isLost
      await world.finish(first.release())
      wire.cut.replies = false
      expect(await world.finish(call, 11_100)).toBe(true)
    },
  )

  it('is cleared even if its reply was lost', async () => {
    const { world, loop, wire, mutex } = setup()
    wire.cut.replies = true
    const call = mutex.tryRun(() => 1, { minHoldMs: DAY_MS })
    loop.block(11_000)
    await world.clock.advance(10)
    wire.cut.replies = false
    expect(await world.finish(call)).toEqual({ ran: true, value: 1 })
  })

  it.each([0, 12_000, 60_000])('is cleared after an outage (timeoutMs %i)', async (timeoutMs) => {
    const { world, loop, wire, mutex, other } = setup()
    const call = watch(mutex.run(() => 1, { lockDelayMs: DAY_MS, timeoutMs }))
    loop.block(11_000)
    wire.cut.requests = true
    await world.clock.advance(18_000)
    wire.cut.requests = false
    await world.clock.advance(5000)
    expect(call).toMatchObject(timeoutMs === 60_000 ? { value: 1 } : { error: expect.any(Error) })
    expect(await world.finish(other.inspect('m'))).toBeNull()
  })

  it('is not claimed again if a listener cancels the call as the grant arrives', async () => {
    const { world, holdfast, loop, wire, mutex, other, failure } = setup()
    const controller = new AbortController()
    holdfast.on('resumed', () => controller.abort('cancelled'))
    wire.cut.replies = true
    const call = mutex.acquire({ minHoldMs: DAY_MS, signal: controller.signal })
    loop.block(11_000)
    await world.clock.advance(10)
    wire.cut.replies = false
    expect(await failure(call)).toBe('cancelled')
    expect(await world.finish(other.inspect('m'))).toBeNull()
    expect(holdfast.runtime.scheduler.participants).toEqual([])
  })

  it('does not spin if replies are slower than the TTL', async () => {
    const { world, mutex, other, failure } = setup()
    world.network.conditions = { delayMs: [200, 200] }
    expect(await failure(mutex.tryRun(() => 1, { minHoldMs: DAY_MS, ttlMs: 100 }))).toMatchObject({
      code: 'HOLDFAST_ENGINE_FAILED',
    })
    expect(await world.finish(other.inspect('m'))).toBeNull()
  })
})

describe('an event loop that is blocked during a call', () => {
  it.each([false, true])(
    'reads a pending grant before timing out (handover: %s)',
    async (handover) => {
      const { world, holdfast, loop } = setup()
      const { signal } = new AbortController()
      const call = holdfast.mutex('m', { handover }).run(() => 1, { timeoutMs: 500, signal })
      loop.block(6000)
      expect(await world.finish(call)).toBe(1)
    },
  )

  it.each([false, true])('is reported in the timeout error (handover: %s)', async (handover) => {
    const { world, holdfast, loop, failure } = setup()
    const mutex = holdfast.mutex('m', { handover })
    await world.finish(mutex.acquire())
    const call = mutex.acquire({ timeoutMs: 500 })
    loop.block(2000)
    expect(await failure(call)).toMatchObject({ blockedMs: expect.closeTo(1975, -2) })
  })

  it.each([false, true])(
    'causes an engine error only if the engine failed (down: %s)',
    async (isDown) => {
      const { world, loop, wire, mutex, failure } = setup()
      if (isDown) world.servers[0]!.stop()
      else world.network.conditions = { delayMs: [400, 400] }
      const call = mutex.acquire({ timeoutMs: 500 })
      await world.clock.advance(5)
      wire.cut.requests = true
      loop.block(600)
      const code = isDown ? 'HOLDFAST_ENGINE_FAILED' : 'HOLDFAST_ACQUIRE_TIMEOUT'
      expect(await failure(call)).toMatchObject({ code })
    },
  )

  it('reports expiry, not a takeover, if it delays a renewal', async () => {
    const { world, loop, wire, mutex, failure } = setup()
    const lease = await world.finish(mutex.acquire())
    // An embedded engine replies before any timer can fire.
    wire.renew = async () => {
      loop.block(11_000)
      return [{ state: 'absent' }]
    }
    expect(await failure(lease.renew())).toMatchObject({ reason: 'expired' })
  })

  it('starts work even if overdue renewals get no reply', async () => {
    const { world, holdfast, loop, wire, mutex } = setup()
    await world.finish(holdfast.mutex('other').acquire({ ttlMs: 600 }))
    wire.renew = () => new Promise(() => undefined)
    const call = mutex.run(() => 1)
    loop.block(250)
    await world.clock.advance(260)
    loop.block(250)
    expect(await world.finish(call, 1000)).toBe(1)
  })

  it('does not fail work whose release it delays', async () => {
    const { world, loop, wire, mutex } = setup()
    const release = wire.release.bind(wire)
    wire.release = (...args) => {
      loop.block(11_000)
      return release(...args)
    }
    expect(await world.finish(mutex.run(() => 1))).toBe(1)
  })

  it('is covered by a long TTL right after a handoff', async () => {
    const { world, loop, mutex, other } = setup()
    watch(other.mutex('m').run(() => sleep(world.clock, 100)))
    await expect(
      world.finish(mutex.run(() => loop.block(25_000), { ttlMs: 60_000 })),
    ).resolves.toBeUndefined()
  })
})

describe('work that outlasts its lease', () => {
  const reads: Record<string, (signal: AbortSignal) => void> = {
    aborted: (signal) => expect(signal.aborted).toBe(true),
    reason: (signal) => expect(signal.reason).toBeInstanceOf(LeaseLostError),
    throwIfAborted: (signal) => expect(() => signal.throwIfAborted()).toThrow(LeaseLostError),
  }

  it.each(Object.keys(reads))(
    'detects the loss through %s of a signal obtained earlier',
    async (read) => {
      const { world, holdfast, loop, mutex } = setup()
      const calls = [
        mutex.acquire(),
        holdfast.all([holdfast.mutex('a')]).acquire(),
        holdfast.election('e').campaign(),
      ]
      const signals = (await world.finish(Promise.all(calls))).map(({ signal }) => signal)
      const derived = AbortSignal.any(signals)
      for (const signal of signals) signal.throwIfAborted()
      loop.block(11_000)
      for (const signal of signals) reads[read]!(signal)
      expect(derived.aborted).toBe(true)
    },
  )

  it('rejects with the result and how long the event loop was blocked', async () => {
    const { loop, mutex, failure } = setup()
    const error = await failure(
      mutex.run(() => {
        loop.block(11_000)
        return 'secret'
      }),
    )
    expect(error).toMatchObject({
      completed: true,
      result: 'secret',
      message: expect.stringMatching(/blocked.* 109\d\d ms.*renew\(\{ ttlMs/),
    })
    expect(JSON.stringify(error)).not.toContain('secret')
  })

  it('reports completed: false if it threw', async () => {
    const { loop, mutex, failure } = setup()
    const call = mutex.run(({ signal }) => {
      loop.block(11_000)
      signal.throwIfAborted()
    })
    expect(await failure(call)).toMatchObject({ completed: false })
  })

  it.each(['m', 'inner'])(
    'reports completed: false if only a nested run of %s completed',
    async (name) => {
      const { holdfast, loop, mutex, failure } = setup()
      const call = mutex.run(() =>
        holdfast.mutex(name).run(() => loop.block(11_000), { reentrant: true }),
      )
      expect(await failure(call)).toMatchObject({
        lock: name,
        completed: false,
        cause: { completed: true },
      })
    },
  )
})

describe('renew({ ttlMs })', () => {
  it('keeps the extension through renewals and a blocked event loop, then reverts', async () => {
    const { world, holdfast, loop, mutex, other } = setup()
    const lease = await world.finish(holdfast.all([mutex]).acquire())
    const rival = watch(other.mutex('m').acquire())
    await world.finish(lease.renew({ ttlMs: 60_000 }))
    await world.finish(lease.renew({ ttlMs: 20 }))
    await world.clock.advance(10_000)
    expect(lease.remainingMs).toBeLessThan(49_500)
    loop.block(45_000)
    await world.clock.advance(60_000)
    expect([lease.held, rival.settled]).toEqual([true, false])
    expect(lease.remainingMs).toBeLessThan(10_000)
  })

  it('still notices a forced release within a third of the TTL', async () => {
    const { world, mutex, other } = setup()
    const lease = await world.finish(mutex.acquire())
    await world.finish(lease.renew({ ttlMs: DAY_MS }))
    await world.finish(other.forceRelease('m'))
    await world.clock.advance(3400)
    expect(lease.signal.reason).toMatchObject({ reason: 'refused' })
  })

  it('is not inherited through handover', async () => {
    const { world, holdfast } = setup()
    const mutex = holdfast.mutex('m', { handover: true })
    watch(mutex.run((lease) => lease.renew({ ttlMs: DAY_MS })))
    expect(await world.finish(mutex.run((lease: Lease) => lease.remainingMs))).toBeLessThan(10_000)
  })

  it.each([
    [120_000, 500],
    [15_000, 1000],
    [30_000, 20_000],
  ])(
    'extends each of 30 leases to %i ms before its callback blocks for %i ms',
    async (ttlMs, blockMs) => {
      const { world, holdfast, loop, wire } = setup()
      const renew = wire.renew.bind(wire)
      let calls = 0
      // As behind a connection pool, the replies arrive in groups.
      vi.spyOn(wire, 'renew').mockImplementation(async (entries) => {
        await sleep(loop, calls++ % 30 < 20 ? 0 : 20)
        return await renew(entries)
      })
      const runs = Array.from({ length: 30 }, (_, at) =>
        holdfast.mutex(`order ${at}`).run(async (lease) => {
          await lease.renew({ ttlMs })
          const { remainingMs } = lease
          loop.block(blockMs)
          return remainingMs
        }),
      )
      const remaining = await world.finish(Promise.all(runs), 1_000_000)
      expect(Math.min(...remaining)).toBeGreaterThan(0.95 * ttlMs)
    },
  )

  it.each([1, 2, 3])(
    'waits for extensions that start %i ms apart before a long block',
    async (gapMs) => {
      const { world, holdfast, loop } = setup()
      const runs = Array.from({ length: 8 }, async (_, at) => {
        await sleep(loop, at * gapMs)
        return await holdfast.mutex(`order ${at}`).run(async (lease) => {
          await lease.renew({ ttlMs: 600_000 })
          loop.block(12_000)
          return lease.held
        })
      })
      expect(await world.finish(Promise.all(runs))).toEqual(runs.map(() => true))
    },
  )

  it.each([true, false])(
    'does not extend the lease on the server beyond maxHoldMs (renew: %s)',
    async (renew) => {
      const { world, mutex, loop, other } = setup()
      const lease = await world.finish(mutex.acquire({ maxHoldMs: 20_000, renew }))
      await world.finish(lease.renew({ ttlMs: DAY_MS }))
      loop.block(60_000)
      await world.finish(other.mutex('m').acquire({ timeoutMs: 21_000 }))
      expect(lease.signal.reason).toMatchObject({ reason: 'overdue' })
    },
  )

  it('refuses a number, and ignores the argument of a callback', async () => {
    using warning = vi.spyOn(process, 'emitWarning')
    const lease = await rig().process().holdfast.mutex('m').acquire()
    await expect(lease.renew(30_000 as never)).rejects.toThrow('such as { ttlMs: 30000 }')
    for (const argument of [null, 'SIGHUP']) await lease.renew(argument as never)
    expect([lease.held, warning.mock.calls]).toEqual([true, []])
  })

  it('validates its argument', async () => {
    const lease = await rig().process().holdfast.mutex('m').acquire({ lockDelayMs: 10 })
    await expect(lease.renew({ ttlMs: 1 })).rejects.toThrow(RangeError)
    await expect(lease.renew({ ttlMs: 2 ** 31 - 1 })).rejects.toThrow(/lockDelayMs/)
  })
})

it('rejects rather than throws for an invalid timeout', async () => {
  await expect(setup().mutex.acquire({ timeoutMs: '1' as never })).rejects.toThrow(TypeError)
})

it.each([false, true])(
  'cleans up a late claim after the release (handover: %s)',
  async (handover) => {
    const { world, holdfast, loop, wire, other } = setup()
    const first = await world.finish(other.mutex('m').acquire())
    const call = holdfast.mutex('m', { handover }).run(() => 1)
    await world.clock.advance(10)
    const [acquire, release] = [wire.acquire.bind(wire), wire.release.bind(wire)]
    // The queue entry expires in the block. The grant overtakes the reply to the new claim.
    vi.spyOn(wire, 'acquire').mockImplementationOnce(async (claim) => {
      const status = await acquire(claim)
      await first.release()
      await sleep(loop, 50)
      return status
    })
    vi.spyOn(wire, 'release').mockImplementationOnce(async (entry) => {
      await sleep(loop, 100)
      return await release(entry)
    })
    loop.block(11_000)
    expect(await world.finish(call)).toBe(1)
  },
)

it('ignores a late grant notification for an identity that was replaced', async () => {
  const { world, loop, wire, mutex, other } = setup()
  const first = await world.finish(other.mutex('m').acquire())
  vi.spyOn(wire, 'wait').mockImplementationOnce(async (_, signal) => {
    await new Promise((resolve) => signal.addEventListener('abort', resolve))
    return { state: 'held', fence: 1, deadline: loop.now() + 10_000 }
  })
  const call = mutex.run(({ fence }) => fence, { minHoldMs: 1000 })
  await world.clock.advance(10)
  loop.block(11_000)
  await world.clock.advance(12_000)
  await world.finish(first.release())
  expect(await world.finish(call)).toBeGreaterThan(first.fence)
})
