import { type AcquireTimeoutError, EngineError, type MutexOptions } from 'holdfast'
import { memory } from 'holdfast/memory'
import { describe, expect, it } from 'vitest'
import { rig, watch } from '../../../test/support/simulation/rig.ts'
import { sleep } from '../contract/clock.ts'
import type { Claim, QueueEntry } from '../contract/engine.ts'

const MUTEX = { shape: { kind: 'mutex', capacity: 1 }, permits: 1, minHoldMs: 0 }

describe('tryAcquire', () => {
  it('resolves to null if the lock is held, and leaves no queue entry', async () => {
    const { process, store } = rig()
    const mutex = process().holdfast.mutex('m')
    const lease = await mutex.tryAcquire()
    expect(await mutex.tryAcquire()).toBeNull()
    await lease?.release()
    expect(store.size.locks).toBe(0)
  })
})

describe('acquire', () => {
  it('grants the lock to waiters in FIFO order', async () => {
    const { clock, process } = rig()
    const holder = await process().holdfast.mutex('m').acquire()
    const order: number[] = []
    const waiters = [process(), process(), process()]
    for (const [index, { holdfast }] of waiters.entries()) {
      void holdfast.mutex('m').run(() => order.push(index))
      await clock.advance(1)
    }
    expect(waiters.map(({ events }) => events)).toEqual([
      ['waiting: m 0 ahead'],
      ['waiting: m 1 ahead'],
      ['waiting: m 2 ahead'],
    ])
    await holder.release()
    await clock.advance(1)
    expect(order).toEqual([0, 1, 2])
  })

  it('is granted when the lease of an unresponsive holder expires', async () => {
    const { clock, process } = rig()
    const lease = await process().holdfast.mutex('m').acquire({ ttlMs: 4000, renew: false })
    const waiter = watch(process().holdfast.mutex('m').acquire())
    await clock.advance(3999)
    expect(waiter.settled).toBe(false)
    await clock.advance(10)
    expect(waiter.value?.fence).toBeGreaterThan(lease.fence)
  })

  it('with timeoutMs 0 tries once and names the holder', async () => {
    const { process } = rig()
    const { holdfast } = process({ label: 'nightly' })
    await holdfast.mutex('m').acquire()
    await expect(holdfast.mutex('m').acquire({ timeoutMs: 0 })).rejects.toMatchObject({
      name: 'AcquireTimeoutError',
      code: 'HOLDFAST_ACQUIRE_TIMEOUT',
      lock: 'm',
      timeoutMs: 0,
      ahead: undefined,
      message: expect.stringMatching(/held by process \d+ on .+ \(nightly\)/),
    })
  })

  it('times out after timeoutMs, reports its queue position and leaves the queue', async () => {
    const { clock, process, store } = rig()
    const lease = await process().holdfast.mutex('m').acquire()
    const first = watch(process().holdfast.mutex('m').acquire({ timeoutMs: 1000 }))
    await clock.advance(1)
    const second = watch(process().holdfast.mutex('m').acquire({ timeoutMs: 500 }))
    await clock.advance(499)
    expect(second.settled).toBe(false)
    await clock.advance(1)
    expect(second.error).toMatchObject({
      code: 'HOLDFAST_ACQUIRE_TIMEOUT',
      timeoutMs: 500,
      ahead: 1,
    })
    await clock.advance(500)
    expect(first.error).toMatchObject({ code: 'HOLDFAST_ACQUIRE_TIMEOUT', ahead: 0 })
    expect((await process().holdfast.inspect('m'))?.waiting).toBe(0)
    await lease.release()
    expect(store.size.locks).toBe(0)
  })

  it('rejects with the abort reason of its signal and leaves the queue', async () => {
    const { clock, process } = rig()
    await process().holdfast.mutex('m').acquire()
    const controller = new AbortController()
    const waiter = watch(process().holdfast.mutex('m').acquire({ signal: controller.signal }))
    await clock.advance(100)
    const reason = { my: 'reason' }
    controller.abort(reason)
    await clock.advance(1)
    expect(waiter.error).toBe(reason)
    expect((await process().holdfast.inspect('m'))?.waiting).toBe(0)
    await expect(process().holdfast.mutex('n').acquire({ signal: controller.signal })).rejects.toBe(
      reason,
    )
    expect(await process().holdfast.inspect('n')).toBeNull()
  })

  it('passes the lock to the next waiter if aborted at the moment of the grant', async () => {
    const { clock, process } = rig()
    const lease = await process().holdfast.mutex('m').acquire()
    const controller = new AbortController()
    const first = watch(process().holdfast.mutex('m').acquire({ signal: controller.signal }))
    await clock.advance(1)
    const second = watch(process().holdfast.mutex('m').acquire())
    await clock.advance(1)
    const releasing = lease.release()
    controller.abort()
    await releasing
    await clock.advance(5)
    expect(first.error).toMatchObject({ name: 'AbortError' })
    expect(second.value?.held).toBe(true)
  })

  it('releases a lock granted to an aborted call without applying minHoldMs', async () => {
    const { clock, process, store } = rig(3)
    const { holdfast } = process({ plan: [{ untilMs: 5, delayMs: 50 }] })
    const late = new AbortController()
    const cancelled = watch(
      holdfast.mutex('m').acquire({ signal: late.signal, minHoldMs: 20_000, ttlMs: 30_000 }),
    )
    await clock.advance(1)
    late.abort()
    await clock.advance(200)
    expect(cancelled.settled).toBe(true)
    expect(store.size.locks).toBe(0)
    // The same applies if the grant notification arrives as the waiter aborts.
    const lease = await process().holdfast.mutex('n').acquire()
    const leaving = new AbortController()
    watch(process().holdfast.mutex('n').acquire({ signal: leaving.signal, minHoldMs: 20_000 }))
    await clock.advance(1)
    const releasing = lease.release()
    leaving.abort()
    await releasing
    await clock.advance(5)
    expect(store.size.locks).toBe(0)
  })

  it('releases the lock if aborted while the request is in flight', async () => {
    const { clock, process, store } = rig(3)
    const { holdfast } = process({ plan: [{ untilMs: 5, delayMs: 50 }] })
    const controller = new AbortController()
    const waiter = watch(holdfast.mutex('m').acquire({ signal: controller.signal }))
    await clock.advance(1)
    controller.abort()
    await clock.advance(200)
    expect(waiter.error).toMatchObject({ name: 'AbortError' })
    expect(store.size.locks).toBe(0)
  })

  it('retries after a lost reply without waiting behind its own entry', async () => {
    const { clock, process } = rig()
    const { holdfast } = process({
      plan: [{ untilMs: 50, operations: ['acquire'], loseReply: 1, patienceMs: 60 }],
    })
    const lease = watch(holdfast.mutex('m').acquire())
    await clock.advance(200)
    expect(lease.value?.held).toBe(true)
    // The TTL counts from before the successful request, so the lease never outlasts the engine's.
    expect(lease.value?.remainingMs).toBeLessThan(10_000 - 60)
  })

  it('rejects with EngineError if the engine is unreachable, and cleans up later', async () => {
    const { clock, process, store } = rig()
    const { holdfast } = process({ plan: [{ untilMs: 5900, loseReply: 1, patienceMs: 1000 }] })
    const waiter = watch(holdfast.mutex('m').acquire({ ttlMs: 60_000 }))
    await clock.advance(5900)
    expect(waiter.error).toBeInstanceOf(EngineError)
    expect(waiter.error).toMatchObject({ outcome: 'unknown', lock: 'm' })
    await clock.advance(3000)
    expect(store.size.locks).toBe(0)
  })

  it('rejects with EngineError, not a timeout, if no reply arrives within timeoutMs', async () => {
    const { clock, process } = rig()
    const { holdfast } = process({ plan: [{ loseRequest: 1, patienceMs: 1000 }] })
    const silent = watch(holdfast.mutex('m').acquire({ timeoutMs: 300 }))
    const failed = watch(holdfast.mutex('m').acquire({ timeoutMs: 1010 }))
    await clock.advance(300)
    expect(silent.error).toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED', outcome: 'unknown' })
    expect((silent.error as Error).message).toContain('no reply within timeoutMs (300 ms)')
    await clock.advance(2000)
    expect(failed.error).toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED' })
  })

  it('discovers its grant by polling if the notification is lost', async () => {
    const { clock, process } = rig()
    const lease = await process().holdfast.mutex('m').acquire()
    const waiter = watch(
      process({ plan: [{ operations: ['push'], loseRequest: 1 }] })
        .holdfast.mutex('m')
        .acquire(),
    )
    await clock.advance(1)
    await lease.release()
    await clock.advance(10_000 / 3)
    expect(waiter.value?.held).toBe(true)
  })

  it('keeps waiting through an outage shorter than its TTL, but not a longer one', async () => {
    const { clock, process } = rig()
    await process().holdfast.mutex('m').acquire()
    const shortOutage = watch(
      process({ plan: [{ fromMs: 10, untilMs: 8000, refuse: 1 }] })
        .holdfast.mutex('m')
        .acquire(),
    )
    const longOutage = watch(
      process({ plan: [{ fromMs: 10, refuse: 1 }] })
        .holdfast.mutex('m')
        .acquire(),
    )
    await clock.advance(9000)
    expect(shortOutage.settled).toBe(false)
    await clock.advance(8000)
    expect(shortOutage.settled).toBe(false)
    expect(longOutage.error).toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED' })
  })

  it('keeps its queue position through a long outage with throughOutages', async () => {
    const { clock, process } = rig()
    const lease = await process().holdfast.mutex('m').acquire({ ttlMs: 3_600_000 })
    const outage = { fromMs: 10, untilMs: 600_000, refuse: 1 }
    const { holdfast, events } = process({ plan: [outage] })
    const through = { throughOutages: true } as const
    const first = watch(holdfast.mutex('m').acquire(through))
    await clock.advance(1)
    const second = watch(process().holdfast.mutex('m').acquire({ timeoutMs: 900_000 }))
    await clock.advance(599_000)
    expect(first.settled).toBe(false)
    expect(events).toEqual(['waiting: m 0 ahead', 'stalled: m', expect.stringMatching(/^error/)])
    await clock.advance(5000)
    expect(events.slice(3)).toEqual(['resumed: m'])
    await lease.release()
    await clock.advance(1)
    expect([first.value?.held, second.settled]).toEqual([true, false])
  })

  it('with throughOutages, retries an initially unreachable engine until timeoutMs', async () => {
    const { clock, process } = rig()
    const plan = [{ untilMs: 60_000, refuse: 1 }]
    const { holdfast } = process({ plan })
    const startAcquire = (timeoutMs: number, signal?: AbortSignal) => {
      const waiting = { timeoutMs, throughOutages: true, ...(signal ? { signal } : {}) }
      return watch(holdfast.mutex('m').acquire(waiting))
    }
    const stop = new AbortController()
    const [late, stopped, once] = [
      startAcquire(50_000),
      startAcquire(90_000, stop.signal),
      startAcquire(0),
    ]
    const several = [holdfast.mutex('a'), holdfast.mutex('b')]
    const limits = { timeoutMs: 90_000, throughOutages: true }
    const both = watch(holdfast.all(several).acquire(limits))
    const leader = watch(holdfast.election('e').campaign(limits))
    const handoverLease = watch(holdfast.mutex('h', { handover: true }).acquire(limits))
    const withoutRetry = watch(holdfast.mutex('h', { handover: true }).acquire())
    await clock.advance(6000)
    // Calls that do not wait through outages fail after the usual request timeout.
    for (const { error } of [once, withoutRetry]) {
      expect(error).toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED' })
    }
    stop.abort(new Error('enough'))
    await clock.advance(44_000)
    expect(stopped.error).toMatchObject({ message: 'enough' })
    expect(late.error).toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED' })
    await clock.advance(11_000)
    expect([both, leader, handoverLease].map(({ value }) => value?.held)).toEqual([
      true,
      true,
      true,
    ])
    await expect(holdfast.mutex('m').acquire({ throughOutages: 1 as never })).rejects.toThrow(
      'throughOutages must be true or false, got 1',
    )
  })

  it('rejects on a permanent engine error, even with throughOutages', async () => {
    const { clock, process } = rig()
    await process().holdfast.mutex('m').acquire()
    const { engine, holdfast } = process()
    const waiter = watch(holdfast.mutex('m').acquire({ throughOutages: true }))
    await clock.advance(1)
    const refusal = { operation: 'renew', outcome: 'none', transient: false } as const
    engine.renew = () =>
      Promise.reject(new EngineError({ ...refusal, engine: 'x', problem: 'wrong password' }))
    await clock.advance(30_000)
    expect(waiter.error).toMatchObject({ message: expect.stringContaining('wrong password') })
  })

  it('times out naming the holder if it is queued but not yet subscribed', async () => {
    const { clock, process } = rig()
    await process().holdfast.mutex('m').acquire()
    const { engine, holdfast } = process()
    const acquire = engine.acquire.bind(engine)
    engine.acquire = async (claim) => {
      const status = await acquire(claim)
      if (status.state === 'waiting') claim.queued?.(status)
      await sleep(clock, 1000)
      return status
    }
    const waiter = watch(holdfast.mutex('m').acquire({ timeoutMs: 500 }))
    await clock.advance(600)
    expect(waiter.error).toMatchObject({ code: 'HOLDFAST_ACQUIRE_TIMEOUT', ahead: 0 })
    expect((waiter.error as AcquireTimeoutError).occupant?.ours).toBe(true)
  })

  it('polls again if a notification arrives while a poll is in flight', async () => {
    const { clock, process } = rig()
    const lease = await process().holdfast.mutex('m').acquire()
    const { engine, holdfast } = process()
    let notify = () => {}
    engine.wait = async () => {
      await new Promise<void>((resolve) => {
        notify = resolve
      })
      return { state: 'waiting', ahead: 0, ticket: 0, lookMs: 0 }
    }
    const renew = engine.renew.bind(engine)
    engine.renew = async (entries) => {
      const statuses = await renew(entries)
      await sleep(clock, 100)
      return statuses
    }
    const waiter = watch(holdfast.mutex('m').acquire())
    await clock.advance(1)
    notify()
    await clock.advance(50)
    // The poll saw the lock held, and its reply is in flight.
    await lease.release()
    notify()
    await clock.advance(200)
    expect(waiter.value?.held).toBe(true)
  })

  it('restores its queue position after its entry expires', async () => {
    const { clock, process } = rig()
    const lease = await process().holdfast.mutex('m').acquire()
    const first = process({
      plan: [{ fromMs: 5, untilMs: 12_000, operations: ['renew'], refuse: 1 }],
    })
    const order: string[] = []
    void first.holdfast.mutex('m').run(() => order.push('first'))
    await clock.advance(1)
    void process()
      .holdfast.mutex('m')
      .run(() => order.push('second'))
    // The first entry expires after 10 s without renewal; the next poll restores it at the front.
    await clock.advance(13_000)
    await lease.release()
    await clock.advance(20)
    expect(order).toEqual(['first', 'second'])
  })

  it('rejects if every reply takes longer than the TTL', async () => {
    const { clock, process, store } = rig(5)
    const { holdfast } = process({
      requestTimeoutMs: 3000,
      plan: [{ delayMs: 5000, operations: ['acquire', 'renew'] }],
    })
    const waiter = watch(holdfast.mutex('m').acquire({ ttlMs: 20 }))
    await clock.advance(60_000)
    expect(waiter.error).toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED' })
    expect((waiter.error as Error).message).toContain('longer than the lease')
    expect(store.size.locks).toBe(0)
  })

  it('renews a slow grant instead of failing', async () => {
    const { clock, process } = rig(7)
    const { holdfast } = process({ plan: [{ untilMs: 1, delayMs: 400, operations: ['acquire'] }] })
    const waiter = watch(holdfast.mutex('m').acquire({ ttlMs: 100 }))
    await clock.advance(1000)
    expect(waiter.value?.held).toBe(true)
  })

  it('keeps a lease granted while its request to rejoin the queue is in flight', async () => {
    for (let releaseMs = 20; releaseMs <= 800; releaseMs += 20) {
      const { clock, process } = rig(releaseMs)
      const plan = [{ fromMs: 100, operations: ['acquire'] as const, delayMs: 400 }]
      const waiting = process({ plan })
      const rival = process()
      const holder = await rival.holdfast.mutex('m').acquire()
      const lease = watch(waiting.holdfast.mutex('m').acquire({ ttlMs: 9000 }))
      await clock.advance(100)
      // The queue loses the entry; the next poll rejoins with a slow request.
      const identity = (await rival.holdfast.inspect('m'))?.waiters[0]?.identity
      await rival.engine.release({ name: 'm', identity, ...MUTEX } as never)
      await clock.advance(releaseMs)
      await holder.release()
      await clock.advance(2000)
      expect(lease.value?.held).toBe(true)
      expect((await rival.holdfast.inspect('m'))?.holders[0]?.identity).toBe(identity)
    }
  })

  it('accepts a grant notification without polling if the TTL is weeks long', async () => {
    const { clock, process } = rig()
    const holder = await process().holdfast.mutex('m').acquire()
    const plan = [{ fromMs: 60_000, operations: ['renew'] as const, refuse: 1 }]
    const lease = watch(process({ plan }).holdfast.mutex('m').acquire({ ttlMs: 2_000_000_000 }))
    await clock.advance(60_000)
    await holder.release()
    await clock.advance(10)
    expect(lease.value?.held).toBe(true)
  })

  it('polls again if a grant notification arrives after the lease has expired', async () => {
    const { clock, process } = rig()
    const holder = await process().holdfast.mutex('m').acquire()
    const plan = [
      { operations: ['push'] as const, delayMs: 3000 },
      { fromMs: 20_000, untilMs: 23_000, operations: ['renew'] as const, refuse: 1 },
    ]
    const lease = watch(process({ plan }).holdfast.mutex('m').acquire({ ttlMs: 300 }))
    await clock.advance(20_000)
    await holder.release()
    await clock.advance(5000)
    expect(lease.value?.held).toBe(true)
  })
})

describe('a grant that is made while the request to rejoin is in flight', () => {
  /** The server runs that request twice: at once, and again 100 ms later, when it replies. */
  async function grantDuringRequest(options: MutexOptions = {}, losesReply = false) {
    const { clock, store, process } = rig()
    const engine = memory({ clock, store })
    const [acquire, renew] = [engine.acquire.bind(engine), engine.renew.bind(engine)]
    let dropsEntry = true
    let repliesToLose = Number(losesReply)
    Object.assign(engine, {
      async acquire(claim: Claim) {
        const status = await acquire(claim)
        if (claim.ticket === undefined) return status
        await sleep(clock, 100)
        if (repliesToLose-- <= 0) return await acquire(claim)
        const unknown = { engine: 'test', operation: 'acquire', outcome: 'unknown' } as const
        throw new EngineError({ ...unknown, transient: true, problem: 'no reply' })
      },
      async renew(entries: readonly QueueEntry[]) {
        for (const entry of dropsEntry ? entries : []) await engine.release(entry)
        dropsEntry = false
        return await renew(entries)
      },
    })
    const holder = await process().holdfast.mutex('m').acquire()
    const waiter = process({ engine })
    const call = watch(waiter.holdfast.mutex('m', options).acquire({ ttlMs: 3000 }))
    while (dropsEntry) await clock.advance(100)
    await clock.advance(10)
    await holder.release()
    await clock.advance(10)
    expect(call.settled).toBe(false)
    return { clock, store, call, waiter, process }
  }

  it.each([
    { handover: false, losesReply: false },
    { handover: true, losesReply: false },
    { handover: false, losesReply: true },
  ])('is used after the reply, and leaves no orphaned lock: %o', async (scenario) => {
    const { handover, losesReply } = scenario
    const { clock, store, call, process } = await grantDuringRequest({ handover }, losesReply)
    await clock.advance(10_000)
    expect(call.value?.held).toBe(true)
    expect(await process().holdfast.mutex('m').tryAcquire()).toBeNull()
    expect(await call.value?.release()).toBe(true)
    await clock.advance(100)
    expect(store.size.locks).toBe(0)
  })

  it.each([false, true])('is released by close() (reply lost: %s)', async (losesReply) => {
    const { clock, store, call, waiter } = await grantDuringRequest({}, losesReply)
    const closed = watch(waiter.holdfast.close())
    await clock.advance(50)
    expect(call.error).toMatchObject({ code: 'HOLDFAST_CLOSED' })
    expect(closed.settled).toBe(false)
    await clock.advance(100)
    expect(closed.settled).toBe(true)
    expect(store.size.locks).toBe(0)
  })
})

it('leaves the queue if aborted while its requests to rejoin are failing', async () => {
  const { clock, process } = rig()
  const engine = process().engine
  const [acquire, release] = [engine.acquire.bind(engine), engine.release.bind(engine)]
  const released: string[] = []
  let refuses = false
  Object.assign(engine, {
    async acquire(claim: Claim) {
      if (!refuses) return await acquire(claim)
      const none = { engine: 'test', operation: 'acquire', outcome: 'none' } as const
      throw new EngineError({ ...none, transient: true, problem: 'nobody is there' })
    },
    renew: async (entries: readonly QueueEntry[]) => entries.map(() => ({ state: 'absent' })),
    async release(entry: QueueEntry) {
      released.push(entry.identity)
      return await release(entry)
    },
  })
  await process().holdfast.mutex('m').acquire()
  const { holdfast } = process({ engine })
  const identities: string[] = []
  holdfast.on('waiting', ({ identity }) => identities.push(identity))
  const controller = new AbortController()
  const { signal } = controller
  const waiting = watch(holdfast.mutex('m').acquire({ ttlMs: 3000, signal }))
  await clock.advance(10)
  refuses = true
  await clock.advance(1500)
  controller.abort()
  await clock.advance(1000)
  expect(waiting.settled).toBe(true)
  expect(released).toEqual(identities)
})

it('renews a delayed grant before a lease with renew: false receives it', async () => {
  const { clock, process } = rig()
  const { engine, holdfast } = process()
  const holder = await process().holdfast.mutex('m').acquire()
  const wait = engine.wait.bind(engine)
  engine.wait = async (...args) => {
    const status = await wait(...args)
    await sleep(clock, 200)
    return status
  }
  const next = watch(holdfast.mutex('m').acquire({ ttlMs: 1000, renew: false }))
  await clock.advance(1)
  await holder.release()
  await clock.advance(210)
  expect(next.value?.remainingMs).toBeGreaterThan(940)
})
