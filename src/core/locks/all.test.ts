import { describe, expect, it } from 'vitest'
import { type Rig, rig, watch } from '../../../test/support/simulation/rig.ts'
import { sleep } from '../contract/clock.ts'
import type { Engine } from '../contract/engine.ts'

/** Creates a process with two mutexes, a semaphore and a read-write lock. */
function processWithLocks({ process }: Rig, plan: Parameters<Rig['process']>[0] = {}) {
  const made = process(plan)
  const { holdfast } = made
  const [a, b] = [holdfast.mutex('a'), holdfast.mutex('b')]
  const pool = holdfast.semaphore('pool', { capacity: 3 })
  const { read, write } = holdfast.readWriteLock('config')
  return { ...made, a, b, pool, read, write }
}

describe('all', () => {
  it('accepts names, and acquires duplicates once with the most permits', async () => {
    const { holdfast, pool, read, write } = processWithLocks(rig())
    const long = holdfast.mutex('a', { ttlMs: 60_000 })
    const members = ['b', 'a', long, 'a', read, write, { lock: pool, permits: 2 }, pool]
    const { names, leases } = await holdfast.all(members).acquire()
    expect(names).toEqual(['a', 'b', 'config', 'pool'])
    expect(leases.map(({ permits }) => permits)).toEqual([1, 1, 2 ** 31 - 1, 2])
    expect(leases[0]?.remainingMs).toBeGreaterThan(50_000)
  })

  it('grants an empty list, and keeps enclosing locks reentrant', async () => {
    const { holdfast, a } = processWithLocks(rig())
    const none = holdfast.all([])
    const inner = () => a.run(() => 7, { reentrant: true, timeoutMs: 0 })
    expect(await a.run(() => none.run(inner))).toBe(7)
    expect(await (await none.acquire()).release()).toBe(true)
    await expect(none.run(inner, { signal: AbortSignal.abort('stop') })).rejects.toBe('stop')
    await holdfast.close()
    await expect(none.acquire()).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED' })
  })

  it('acquires any mix of locks as one lease, with a fencing token for each', async () => {
    const testRig = rig()
    const { holdfast, a, b, pool, read } = processWithLocks(testRig)
    const lease = await holdfast
      .all([{ lock: pool, permits: 2 }, holdfast.all([b, read]), a])
      .acquire()
    expect(lease.names).toEqual(['a', 'b', 'config', 'pool'])
    const reports = await Promise.all(lease.names.map((name) => holdfast.inspect(name)))
    expect(reports.map((report) => report?.holders[0]?.permits)).toEqual([1, 1, 1, 2])
    expect(reports.map((report) => report?.holders[0]?.fence)).toEqual([...lease.fences.values()])
    expect([lease.held, lease.state, lease.signal.aborted]).toEqual([true, 'held', false])
    lease.assertHeld(1000)
    await lease.renew()
    expect(await lease.release()).toBe(true)
    expect([lease.held, lease.state, lease.remainingMs]).toEqual([false, 'released', 0])
    expect(lease.signal.aborted).toBe(false)
    expect(testRig.store.size.locks).toBe(0)
  })

  it('releases the acquired locks if another one is unavailable', async () => {
    const testRig = rig()
    const { clock } = testRig
    const { holdfast, a, b } = processWithLocks(testRig)
    const held = await processWithLocks(testRig).b.acquire({ label: 'elsewhere' })
    const both = holdfast.all([b, a], { minHoldMs: 60_000 })
    expect(await both.tryAcquire()).toBeNull()
    await expect(both.acquire({ timeoutMs: 0 })).rejects.toThrow(
      /Lock "b" was not granted within 0 ms; held by .*\(elsewhere\)/,
    )
    const late = watch(both.acquire({ timeoutMs: 100 }))
    await clock.advance(50)
    expect(await a.tryAcquire()).toBeNull()
    await clock.advance(50)
    expect(late.error).toMatchObject({ lock: 'b', timeoutMs: 100, ahead: 0 })
    const controller = new AbortController()
    const cancelled = watch(both.acquire({ signal: controller.signal }))
    await clock.advance(50)
    controller.abort(new Error('enough'))
    await clock.advance(1)
    expect(cancelled.error).toMatchObject({ message: 'enough' })
    // An unused lock leaves no minimum hold behind.
    await held.release()
    expect(testRig.store.size.locks).toBe(0)
  })

  // Acquiring the locks in the listed order would deadlock.
  it('never deadlocks, in whatever order callers list the locks', async () => {
    const testRig = rig()
    const { clock } = testRig
    const names = ['x', 'y', 'z', 'ä', 'X']
    let inside = 0
    let done = 0
    const workers = Array.from({ length: 12 }, async (_, index) => {
      const { holdfast } = testRig.process()
      const locks = [0, 1, 2].map((step) =>
        holdfast.mutex(names[(index * 3 + step * (1 + (index % 2))) % 5] as string),
      )
      const shared = holdfast.mutex('shared')
      await holdfast.all([...locks, shared]).run(async () => {
        inside += 1
        expect(inside).toBe(1)
        await new Promise((resolve) => setImmediate(resolve))
        inside -= 1
      })
      done += 1
    })
    const finished = watch(Promise.all(workers))
    for (let round = 0; !finished.settled && round < 200; round++) await clock.advance(1)
    expect([finished.error, done, testRig.store.size.locks]).toEqual([undefined, 12, 0])
  })

  it('renews acquired locks while waiting for the rest, even with renew: false', async () => {
    const testRig = rig()
    const { clock } = testRig
    const { holdfast, a, b } = processWithLocks(testRig)
    const other = processWithLocks(testRig)
    const held = await other.b.acquire()
    const short = { ttlMs: 1000, renew: false }
    const both = watch(holdfast.all([a, b], short).acquire())
    await clock.advance(7000)
    expect(both.settled).toBe(false)
    expect(await other.a.tryAcquire()).toBeNull()
    await held.release()
    await clock.advance(1)
    // Each lock has its full TTL from the moment when the last was acquired.
    expect(both.value?.remainingMs).toBeGreaterThan(980)
    const { signal } = both.value ?? {}
    await clock.advance(1000)
    expect(signal?.reason).toMatchObject({ code: 'HOLDFAST_LEASE_LOST', reason: 'expired' })
    expect(both.value?.state).toBe('lost')
    expect(testRig.store.size.locks).toBeLessThanOrEqual(2)
    expect(await other.a.tryAcquire()).not.toBeNull()
  })

  // Otherwise the first lock could reach maxHoldMs before the second is acquired.
  it('starts maxHoldMs once every lock is acquired', async () => {
    const testRig = rig()
    const { clock } = testRig
    const { holdfast, a, b, events } = processWithLocks(testRig)
    const held = await processWithLocks(testRig).b.acquire()
    const limited = holdfast.mutex('a', { maxHoldMs: 2000 })
    const both = watch(holdfast.all([limited, b]).acquire())
    await clock.advance(7000)
    expect([both.settled, events]).toEqual([false, ['granted: a', 'waiting: b 0 ahead']])
    await held.release()
    await clock.advance(1)
    expect(both.value?.remainingMs).toBe(1999)
    expect(await holdfast.all([a]).tryAcquire()).toBeNull()
    await clock.advance(1998)
    expect(both.value?.state).toBe('held')
    await clock.advance(1)
    expect(both.value?.signal.reason).toMatchObject({ reason: 'overdue', lock: 'a' })
    expect(await processWithLocks(testRig).a.tryAcquire()).not.toBeNull()
  })

  it('starts over when a lock is lost while it waits for the next', async () => {
    const testRig = rig()
    const { clock } = testRig
    const { holdfast, a, b } = processWithLocks(testRig)
    const other = processWithLocks(testRig)
    const held = await other.b.acquire()
    const both = watch(holdfast.all([a, b], { ttlMs: 900 }).acquire())
    await clock.advance(10)
    const first = (await other.holdfast.forceRelease('a')).broken[0]
    await clock.advance(600)
    expect((await other.holdfast.inspect('a'))?.holders[0]?.fence).toBeGreaterThan(
      first?.fence ?? Number.POSITIVE_INFINITY,
    )
    expect((await other.holdfast.inspect('b'))?.waiting).toBe(1)
    await held.release()
    await clock.advance(1)
    expect(both.value?.held).toBe(true)
  })

  it('starts over if the first lock expires before the last is acquired', async () => {
    const testRig = rig()
    const { clock } = testRig
    const { engine, holdfast, a, b } = processWithLocks(testRig)
    const acquire = engine.acquire.bind(engine)
    let tries = 0
    Object.assign(engine, {
      acquire: async (claim: { name: string }) => {
        const status = await acquire(claim as never)
        if (claim.name === 'b' && ++tries === 1) {
          const now = clock.now.bind(clock)
          // The event loop is blocked, so no timer reports that "a" has expired.
          clock.now = () => now() + 5000
          return { ...status, deadline: clock.now() + 10_000 }
        }
        return status
      },
    })
    const both = watch(holdfast.all([a, b], { ttlMs: 1000 }).acquire())
    await clock.advance(5)
    expect(tries).toBe(2)
    expect(both.value?.held).toBe(true)
  })

  it.each([500, 0])('stops starting over after a timeout of %d ms', async (timeoutMs) => {
    const testRig = rig()
    const { clock } = testRig
    const { engine, holdfast, a, b } = processWithLocks(testRig)
    const { holdfast: other } = testRig.process()
    const acquire = engine.acquire.bind(engine)
    let tries = 0
    Object.assign(engine, {
      acquire: async (claim: { name: string }) => {
        const status = await acquire(claim as never)
        // Each time, the first lock is force-released before the second is acquired.
        if (claim.name === 'b' && ++tries < 100) {
          await other.forceRelease('a')
          await clock.advance(200)
        }
        return status
      },
    })
    const both = watch(holdfast.all([a, b], { ttlMs: 300 }).acquire({ timeoutMs }))
    await clock.advance(100_000)
    expect(both.error).toMatchObject({ code: 'HOLDFAST_ACQUIRE_TIMEOUT', timeoutMs })
    expect(tries).toBeLessThan(20)
  })

  it('rejects with the abort reason of its signal, even if that is a lost lease', async () => {
    const testRig = rig()
    const { clock } = testRig
    const { holdfast, a, b, pool } = processWithLocks(testRig)
    const outer = await pool.acquire({ ttlMs: 1000, renew: false })
    await processWithLocks(testRig).b.acquire()
    const both = watch(holdfast.all([a, b]).acquire({ signal: outer.signal }))
    await clock.advance(1100)
    expect(both.error).toBe(outer.signal.reason)
    const never = holdfast.all([a, b]).acquire({ signal: AbortSignal.abort('no') })
    await expect(never).rejects.toBe('no')
  })

  it('reports a timeout, not an engine error, if earlier locks used up timeoutMs', async () => {
    const testRig = rig(3)
    const { clock } = testRig
    const { holdfast, a, b } = processWithLocks(testRig, {
      plan: [{ fromMs: 5, operations: ['acquire'], loseRequest: 1, patienceMs: 5000 }],
    })
    const held = await processWithLocks(testRig).a.acquire()
    const both = watch(holdfast.all([a, b]).acquire({ timeoutMs: 100 }))
    await clock.advance(98)
    await held.release()
    await clock.advance(2)
    expect(both.error).toMatchObject({ code: 'HOLDFAST_ACQUIRE_TIMEOUT', lock: 'b' })
    const alone = watch(holdfast.all([b]).acquire({ timeoutMs: 100 }))
    await clock.advance(100)
    expect(alone.error).toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED', lock: 'b' })
  })

  it('succeeds with a shorter lease if the final renewal fails', async () => {
    const testRig = rig()
    const { clock } = testRig
    const { holdfast, a, b } = processWithLocks(testRig, {
      requestTimeoutMs: 50,
      plan: [{ operations: ['renew'], refuse: 1 }],
    })
    const both = watch(holdfast.all([a, b], { renew: false, ttlMs: 1000 }).acquire())
    await clock.advance(100)
    expect(both.value?.held).toBe(true)
    expect(both.value?.remainingMs).toBeLessThan(950)
  })
})

describe('all with renew: false', () => {
  function delayRenewals({ clock }: Rig, engine: Engine, ms: number) {
    const renew = engine.renew.bind(engine)
    Object.assign(engine, {
      renew: (entries: readonly never[]) => sleep(clock, ms).then(() => renew(entries)),
    })
  }

  it('ends within its TTL even if an earlier renewal is still queued in the engine', async () => {
    const testRig = rig()
    const { clock } = testRig
    const { engine, holdfast, a, b } = processWithLocks(testRig)
    delayRenewals(testRig, engine, 250)
    const both = watch(holdfast.all([a, b], { renew: false, ttlMs: 600 }).acquire())
    await clock.advance(250)
    expect(both.value?.remainingMs).toBeGreaterThan(590)
    await clock.advance(590)
    expect(both.value?.held).toBe(true)
    await clock.advance(10)
    expect(both.value?.held).toBe(false)
  })

  it('gets a full TTL from its own call of renew, even if the engine queues it', async () => {
    const testRig = rig()
    const { clock } = testRig
    const { engine, holdfast, a, b } = processWithLocks(testRig)
    const both = await holdfast.all([a, b], { renew: false, ttlMs: 600 }).acquire()
    delayRenewals(testRig, engine, 250)
    const renewed = both.renew()
    await clock.advance(250)
    await renewed
    expect(both.remainingMs).toBeGreaterThan(590)
  })

  it('starts over if the final renewal finds a lock lost', async () => {
    const testRig = rig()
    const { clock } = testRig
    const { engine, holdfast, a, b } = processWithLocks(testRig)
    const renew = engine.renew.bind(engine)
    let renewals = 0
    Object.assign(engine, {
      renew: async (entries: readonly never[]) => {
        renewals += 1
        if (renewals === 1) await engine.release(entries[0] as never, { force: true })
        return await renew(entries)
      },
    })
    const both = watch(holdfast.all([a, b], { renew: false }).acquire())
    await clock.advance(10)
    expect(both.value?.held).toBe(true)
    expect(renewals).toBe(4)
  })
})

describe('the lease of all', () => {
  it('is returned by tryAcquire only if every lock is free', async () => {
    const testRig = rig()
    const { holdfast, a, b } = processWithLocks(testRig)
    const lease = await holdfast.all([a, b]).tryAcquire()
    expect(lease?.held).toBe(true)
    expect(await holdfast.all([b]).tryAcquire()).toBeNull()
  })

  it('is lost if one lock is lost, and the others expire after their TTL', async () => {
    const testRig = rig()
    const { clock } = testRig
    const { holdfast, a, b, events } = processWithLocks(testRig)
    const lease = await holdfast.all([a, b], { ttlMs: 1000 }).acquire()
    const { signal } = lease
    await holdfast.forceRelease('b')
    await clock.advance(500)
    expect(signal.reason).toMatchObject({ code: 'HOLDFAST_LEASE_LOST', lock: 'b' })
    expect([lease.held, lease.state]).toEqual([false, 'lost'])
    expect(() => lease.assertHeld()).toThrow(expect.objectContaining({ lock: 'b' }))
    // "a" stays held while the work winds down, and expires without a release.
    expect(await holdfast.inspect('a')).not.toBeNull()
    await clock.advance(1000)
    expect(await holdfast.inspect('a')).toBeNull()
    expect(events.filter((each) => each.startsWith('lost'))).toEqual([
      'lost: refused',
      'lost: expired',
    ])
    expect(await lease.release()).toBe(false)
    expect(lease.signal.reason).toBe(signal.reason)
  })

  it('stops renewing once a lock is lost, even if the others are in jeopardy', async () => {
    const testRig = rig()
    const { clock } = testRig
    const { holdfast, a, b, engine } = processWithLocks(testRig)
    const lease = await holdfast.all([a, b], { ttlMs: 1000 }).acquire()
    let renewals = 0
    Object.assign(engine, {
      renew: async (entries: readonly { name: string }[]) => {
        renewals += 1
        const unknown = { state: 'unknown', error: new Error('down') }
        return entries.map(({ name }) => (name === 'a' ? { state: 'absent' } : unknown))
      },
    })
    await clock.advance(500)
    expect(lease.state).toBe('lost')
    await clock.advance(500)
    expect(renewals).toBe(1)
  })

  it('detects expiry when its signal is read, before any timer fires', async () => {
    const testRig = rig()
    const { clock } = testRig
    const { holdfast, a, b } = processWithLocks(testRig)
    const lease = await holdfast.all([a, b], { ttlMs: 1000 }).acquire()
    clock.now = () => 5000
    expect(lease.signal.reason).toMatchObject({ code: 'HOLDFAST_LEASE_LOST' })
  })

  it('rejects a failed release, and retries every lock in the background', async () => {
    const testRig = rig()
    const { clock } = testRig
    const { holdfast, a, b } = processWithLocks(testRig, {
      requestTimeoutMs: 50,
      plan: [{ fromMs: 1, untilMs: 500, operations: ['release'], refuse: 1 }],
    })
    const lease = await holdfast.all([a, b]).acquire()
    await clock.advance(1)
    const released = watch(lease.release())
    await clock.advance(200)
    expect(released.error).toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED' })
    await clock.advance(2000)
    expect(testRig.store.size.locks).toBe(0)
  })

  it('is released by await using and by run()', async () => {
    const testRig = rig()
    const { holdfast, a, b } = processWithLocks(testRig)
    {
      await using lease = await holdfast.all([a, b]).acquire()
      expect(lease.held).toBe(true)
    }
    expect(testRig.store.size.locks).toBe(0)
    const both = holdfast.all([a, b])
    expect(both.names).toEqual(['a', 'b'])
    const result = await both.run(async ({ fences }) => {
      // Each member lock is reentrant inside the run.
      const inner = await a.run(({ fence }) => fence, { reentrant: true })
      expect(inner).toBe(fences.get('a'))
      return 'done'
    })
    expect(result).toBe('done')
    await expect(both.run(() => Promise.reject(new Error('mine')))).rejects.toThrow('mine')
    await expect(both.run(() => holdfast.forceRelease('b'))).rejects.toMatchObject({
      code: 'HOLDFAST_LEASE_LOST',
      lock: 'b',
    })
    expect(testRig.store.size.locks).toBe(0)
  })

  it('is released by close(), which also rejects waiters', async () => {
    const testRig = rig()
    const { clock } = testRig
    const { holdfast, a, b, pool } = processWithLocks(testRig)
    const other = processWithLocks(testRig)
    const held = await other.b.acquire()
    const lease = await holdfast.all([pool, holdfast.mutex('c')]).acquire()
    const waiting = watch(holdfast.all([a, b]).acquire())
    await clock.advance(10)
    const closing = watch(holdfast.close())
    await clock.advance(10)
    expect(closing.settled).toBe(true)
    expect(waiting.error).toMatchObject({ code: 'HOLDFAST_CLOSED' })
    expect(lease.signal.reason).toMatchObject({ code: 'HOLDFAST_CLOSED' })
    await held.release()
    expect(testRig.store.size.locks).toBe(0)
    await expect(holdfast.all([a]).acquire()).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED' })
  })
})

describe('validation in all', () => {
  it('rejects one name used for two kinds of lock', () => {
    const { holdfast, pool } = processWithLocks(rig())
    expect(() => holdfast.all(['pool', pool])).toThrow('"pool" as both mutex and semaphore')
  })

  it('rejects invalid members, and locks of another Holdfast', () => {
    const testRig = rig()
    const { holdfast, a, pool } = processWithLocks(testRig)
    const other = processWithLocks(testRig)
    const one = 'locks[0] must be a name, a mutex,'
    for (const member of [7, null, {}, { lock: a }, holdfast.election('e')]) {
      expect(() => holdfast.all([member as never])).toThrow(one)
    }
    expect(() => holdfast.all([''])).toThrow('name must not be empty')
    expect(() => holdfast.all(a as never)).toThrow('locks must be an array')
    expect(() => holdfast.all([{ lock: pool, permits: 4 }])).toThrow(
      'the capacity of semaphore "pool" (3), got 4',
    )
    expect(() => holdfast.all([other.a])).toThrow('lock "a" belongs to another Holdfast')
    expect(() => holdfast.all([other.holdfast.all([other.a])])).toThrow('another Holdfast')
    expect(() => holdfast.all([a], { ttlMs: 1 })).toThrow('ttlMs must be a whole number')
  })

  it('rejects the reentrant option, and work that is not a function', async () => {
    const { holdfast, a } = processWithLocks(rig())
    const reentrant = { reentrant: true } as never
    await expect(holdfast.all([a]).run(() => 1, reentrant)).rejects.toThrow(
      'all() does not support reentrant',
    )
    await expect(holdfast.all([a]).run(7 as never)).rejects.toThrow('work must be a function')
  })
})
