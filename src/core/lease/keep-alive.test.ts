import { type AcquireOptions, type Clock, type Engine, EngineError } from 'holdfast'
import { describe, expect, it, vi } from 'vitest'
import { rig, watch } from '../../../test/support/simulation/rig.ts'
import { sleep } from '../contract/clock.ts'

type Statuses = Awaited<ReturnType<Engine['renew']>>

const outage = new EngineError({
  engine: 'test',
  operation: 'renew',
  problem: 'the server is unreachable',
  outcome: 'none',
  transient: true,
})

/** A lease with a TTL of one second. */
async function setUp(options: AcquireOptions = {}) {
  const { clock, process } = rig()
  const now = clock.now.bind(clock)
  let blockedMs = 0
  Object.assign(clock as Clock, { now: () => now() + blockedMs, blockedMs: () => blockedMs })
  const { holdfast, engine, events } = process()
  const lease = await holdfast.mutex('m').acquire({ ttlMs: 1000, ...options })
  return {
    clock,
    holdfast,
    events,
    lease,
    rival: process().holdfast,
    renew: vi.spyOn(engine, 'renew'),
    release: vi.spyOn(engine, 'release'),
    /** Time passes, but no timer fires. */
    block: (ms: number) => void (blockedMs += ms),
  }
}

describe('after a blocked event loop, before any timer fires', () => {
  it('a lease past its deadline has the state lost', async () => {
    const { lease, block } = await setUp()
    block(lease.remainingMs)
    expect(lease.state).toBe('lost')
  })

  it('its release is no success', async () => {
    const { lease, block, events } = await setUp()
    block(lease.remainingMs)
    expect([await lease.release(), events]).toEqual([false, ['granted: m', 'lost: expired']])
  })

  it('reading its signal reports the loss', async () => {
    const { lease, block, events } = await setUp()
    block(2000)
    void lease.signal
    expect(events).toEqual(['granted: m', 'lost: expired'])
  })

  it('the check before a callback starts finds the loss', async () => {
    const { clock, lease, block } = await setUp()
    block(2000)
    expect(lease.keepAlive.lossAt(clock.now())).toMatchObject({ reason: 'expired' })
  })

  it('a lease with renew: false is renewed before work starts, unlike one that only aged', async () => {
    const [blocked, aged] = [await setUp({ renew: false }), await setUp({ renew: false })]
    blocked.block(900)
    await aged.clock.advance(900)
    const needs = [blocked, aged].map(({ lease, clock }) =>
      lease.keepAlive.needsRenewal(clock.now()),
    )
    expect(needs).toEqual([true, false])
  })

  it.each([
    ['absent', () => ({ state: 'absent' })],
    ['held', (sentAt: number) => ({ state: 'held', fence: 1, deadline: sentAt + 1000 })],
    ['unknown', () => ({ state: 'unknown', error: outage })],
  ])('the late reply "%s" means that it has expired', async (_, statusAt) => {
    const { clock, renew, block, events } = await setUp()
    renew.mockImplementation(async () => {
      const status = statusAt(clock.now())
      block(2000)
      return [status] as Statuses
    })
    await clock.advance(900)
    expect(events).toEqual(['granted: m', 'lost: expired'])
  })
})

describe('a renewal', () => {
  it('that finds the holder waiting loses the lease, and removes the entry', async () => {
    const { clock, renew, rival, events } = await setUp()
    renew.mockResolvedValue([{ state: 'waiting', ahead: 0 }] as unknown as Statuses)
    await clock.advance(900)
    expect([events, await rival.inspect('m')]).toEqual([['granted: m', 'lost: refused'], null])
  })

  it('that fails is retried before the lease expires, but not in a busy loop', async () => {
    const { clock, renew, lease, events } = await setUp()
    renew.mockRejectedValue(outage)
    await clock.advance(850)
    expect(renew.mock.calls.length).toBeLessThan(50)
    renew.mockReset()
    await clock.advance(1000)
    expect([lease.state, events]).toEqual(['held', ['granted: m', 'jeopardy: m', 'secured: m']])
  })

  it('is not sent once the lease is detached, released or lost', async () => {
    const [detached, released, lost] = [await setUp(), await setUp(), await setUp()]
    detached.lease.detach()
    await released.lease.release()
    await lost.rival.forceRelease('m')
    await expect(lost.lease.renew()).rejects.toMatchObject({ reason: 'refused' })
    for (const { clock, renew } of [detached, released, lost]) {
      renew.mockClear()
      await clock.advance(5000)
      expect(renew).not.toHaveBeenCalled()
    }
  })

  it('is not sent after stopRenewing, except on demand', async () => {
    const { clock, renew, lease } = await setUp()
    lease.stopRenewing()
    await clock.advance(900)
    await lease.renew()
    await clock.advance(5000)
    expect([renew.mock.calls.length, lease.state]).toEqual([1, 'lost'])
  })

  it('on demand is not sent for a lease that has ended', async () => {
    const { renew, lease } = await setUp()
    await lease.release()
    await expect(lease.renew()).rejects.toMatchObject({ reason: 'released' })
    expect(renew).not.toHaveBeenCalled()
  })
})

describe('renew()', () => {
  it('refuses a mistyped option, and warns of another unknown one', async () => {
    const { holdfast, lease } = await setUp()
    const warn = vi.spyOn(holdfast.runtime, 'emitWarning').mockImplementation(() => {})
    await lease.renew()
    await expect(lease.renew({ ttl: 5000 } as never)).rejects.toThrow('Did you mean ttlMs')
    expect(warn).not.toHaveBeenCalled()
    await lease.renew({ colour: 1 } as never)
    expect(warn.mock.calls).toMatchObject([[{ seen: expect.stringContaining('"colour"') }]])
  })

  it('resolves only after onWaiter has learned of a waiter', async () => {
    const onWaiter = vi.fn()
    const { clock, holdfast, lease, rival } = await setUp({ ttlMs: 60_000, onWaiter })
    const inspect = holdfast.engine.inspect.bind(holdfast.engine)
    vi.spyOn(holdfast.engine, 'inspect').mockImplementation((name) =>
      sleep(clock, 50).then(() => inspect(name)),
    )
    watch(rival.mutex('m').acquire())
    const calls = watch(lease.renew().then(() => onWaiter.mock.calls.length))
    await clock.advance(100)
    expect(calls.value).toBe(1)
  })

  it('rejects as closed after close', async () => {
    const { holdfast, lease } = await setUp()
    await holdfast.close()
    await expect(lease.renew()).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED' })
  })

  it('stops retrying when the lease expires', async () => {
    const { clock, renew, lease } = await setUp({ renew: false })
    renew.mockRejectedValue(outage)
    const call = watch(lease.renew())
    await clock.advance(1000)
    expect(call.error).toBeInstanceOf(EngineError)
  })

  it.each([1000, 20_000])(
    'keeps a lease of %i ms as it was if an extension fails',
    async (ttlMs) => {
      const { clock, renew, lease } = await setUp()
      watch(lease.renew({ ttlMs }))
      await clock.advance(0)
      // The server has applied the extension, but cannot confirm it.
      const held = { state: 'held', fence: lease.fence, deadline: clock.now() + 60_000 } as const
      renew.mockImplementation(async ([entry]) =>
        entry!.ttlMs > ttlMs ? [{ state: 'unknown', error: outage }] : [held],
      )
      const call = watch(lease.renew({ ttlMs: 60_000 }))
      await clock.advance(10_000)
      expect([call.error, lease.state]).toEqual([expect.any(EngineError), 'held'])
      const expectedMs = Math.max(1000, ttlMs - 10_000)
      expect(lease.remainingMs).toBeLessThan(expectedMs)
      expect(lease.remainingMs).toBeGreaterThan(expectedMs / 2)
    },
  )

  it('extends the lease with one request, and only once', async () => {
    const { clock, renew, lease, block } = await setUp()
    block(100)
    const call = watch(lease.renew({ ttlMs: 5000 }))
    await clock.advance(100)
    expect(call).toEqual({ settled: true })
    expect([renew.mock.calls.length, lease.remainingMs > 4000]).toEqual([1, true])
    await clock.advance(10_000)
    expect([lease.held, lease.remainingMs < 1000]).toEqual([true, true])
  })
})

describe('an unused lease', () => {
  it('is released without its minimum hold, even after a refused renewal', async () => {
    const { clock, renew, lease, rival } = await setUp({ minHoldMs: 60_000 })
    renew.mockResolvedValue([{ state: 'absent' }])
    await clock.advance(500)
    await lease.discard()
    await clock.advance(0)
    expect([lease.state, await rival.inspect('m')]).toEqual(['lost', null])
  })

  it('has its maxHoldMs enforced from the moment it is used', async () => {
    const { clock, lease, events } = await setUp({ ttlMs: 60_000 })
    lease.keepAlive.markUnused()
    await clock.advance(500)
    lease.keepAlive.setMaxHold(100)
    await clock.advance(99)
    expect(events).toEqual(['granted: m'])
    await clock.advance(1)
    expect(events).toEqual(['granted: m', 'lost: overdue'])
  })

  it.each([false, true])(
    'keeps its minimum hold at close once it is used (late: %s)',
    async (isLate) => {
      const { clock, holdfast, lease, rival } = await setUp({ minHoldMs: 60_000 })
      if (isLate) {
        lease.keepAlive.markUnused()
        lease.keepAlive.start(clock.now())
      }
      await holdfast.close()
      expect(await rival.mutex('m').tryAcquire()).toBeNull()
    },
  )
})

describe('the error of a lost lease', () => {
  it('has the last failure of a renewal as its cause if the lease expired', async () => {
    const { clock, renew, lease } = await setUp()
    renew.mockRejectedValue(outage)
    await clock.advance(1000)
    expect(lease.signal.reason).toMatchObject({ reason: 'expired', cause: outage })
  })

  it('does not blame a failed renewal for a forced release', async () => {
    const { clock, renew, lease, rival } = await setUp()
    renew.mockRejectedValueOnce(outage)
    await rival.forceRelease('m')
    await clock.advance(900)
    expect([lease.signal.reason.reason, lease.signal.reason.cause]).toEqual(['refused', undefined])
  })

  it('blames a blocked event loop only for an expiry, and only since the last renewal', async () => {
    const [expired, refused, renewed] = [
      await setUp({ renew: false }),
      await setUp({ renew: false }),
      await setUp({ renew: false }),
    ]
    await refused.rival.forceRelease('m')
    for (const { block } of [expired, refused, renewed]) block(600)
    await refused.lease.renew().catch(() => {})
    await renewed.lease.renew()
    const blamed = []
    for (const { clock, lease } of [expired, refused, renewed]) {
      await clock.advance(2000)
      blamed.push(/event loop was blocked/.test(lease.signal.reason.message))
    }
    expect(blamed).toEqual([true, false, false])
  })
})

describe('the end of a lease', () => {
  it('is reported by assertHeld, which accepts exactly the remaining time', async () => {
    const { lease } = await setUp()
    expect(() => lease.assertHeld(lease.remainingMs)).not.toThrow()
    await lease.release()
    expect(() => lease.assertHeld()).toThrow(expect.objectContaining({ reason: 'released' }))
  })

  it('sends no release if the engine has refused the lease', async () => {
    const { lease, rival, release } = await setUp()
    await rival.forceRelease('m')
    await lease.renew().catch(() => {})
    expect([await lease.release(), release.mock.calls]).toEqual([false, []])
  })

  it('lets close wait for another lease, although one was lost and then detached', async () => {
    const { clock, holdfast, lease } = await setUp({ renew: false })
    await holdfast.mutex('other').acquire()
    await clock.advance(1000)
    lease.detach()
    const closed = watch(holdfast.close({ finishMs: 5000 }))
    await clock.advance(1000)
    expect(closed.settled).toBe(false)
  })
})
