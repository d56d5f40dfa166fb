import { describe, expect, it } from 'vitest'
import { rig, watch } from '../../../test/support/simulation/rig.ts'
import type { Engine, EntryStatus } from '../contract/engine.ts'
import { QuorumError } from '../contract/errors.ts'

/** Replaces methods of an engine. */
function stub(engine: Engine, calls: Partial<Record<keyof Engine, unknown>>): void {
  Object.assign(engine, calls)
}

it('accepts an AbortSignal in place of the options', async () => {
  const { clock, process } = rig()
  const mutex = process().holdfast.mutex('m')
  await mutex.acquire()
  const controller = new AbortController()
  const waiting = watch(mutex.acquire(controller.signal as object))
  await clock.advance(10)
  controller.abort(new Error('mine'))
  await clock.advance(0)
  expect(waiting.error).toMatchObject({ message: 'mine' })
})

describe('run', () => {
  it('passes the lease to the work, returns its result and releases the lock', async () => {
    const { process, store } = rig()
    const mutex = process().holdfast.mutex('m')
    expect(await mutex.run(({ held, fence }) => held && fence > 0)).toBe(true)
    expect(store.size.locks).toBe(0)
  })

  it('rejects with the error of the work, even if the lease was lost', async () => {
    const { clock, process, store } = rig()
    const mutex = process().holdfast.mutex('m')
    const thrown = new Error('mine')
    const fails = () => mutex.run(() => Promise.reject(thrown))
    await expect(fails()).rejects.toBe(thrown)
    expect(store.size.locks).toBe(0)
    const lost = watch(
      mutex.run(
        async () => {
          await clock.advance(2000)
          throw thrown
        },
        { ttlMs: 1000, renew: false },
      ),
    )
    await clock.advance(5000)
    expect(lost.error).toBe(thrown)
  })

  it('rejects if the lease was lost without the work noticing', async () => {
    const { clock, process } = rig()
    const holder = process()
    const mutex = holder.holdfast.mutex('m')
    const expired = mutex.run(() => clock.advance(2000), { ttlMs: 1000, renew: false })
    await expect(expired).rejects.toMatchObject({ code: 'HOLDFAST_LEASE_LOST', reason: 'expired' })
    // The engine has lost the lease, and the release is the first call to find out.
    const taken = mutex.run(() => stub(holder.engine, { release: async () => false }))
    await expect(taken).rejects.toMatchObject({ code: 'HOLDFAST_LEASE_LOST', reason: 'refused' })
  })

  it('rejects if close() releases the lock during the work', async () => {
    const { clock, process } = rig()
    const { holdfast } = process()
    const ran = watch(holdfast.mutex('m').run(() => holdfast.close()))
    await clock.advance(10)
    expect(ran.error).toMatchObject({ code: 'HOLDFAST_CLOSED', lock: 'm' })
  })
})

describe('an acquire', () => {
  it('stops retrying if it is aborted between two attempts', async () => {
    const { clock, process, store } = rig()
    const { holdfast, engine } = process({ plan: [{ untilMs: 10, refuse: 1 }] })
    let calls = 0
    const acquire = engine.acquire.bind(engine)
    stub(engine, {
      acquire: (claim: never) => {
        calls += 1
        return acquire(claim)
      },
    })
    const controller = new AbortController()
    const waiter = watch(holdfast.mutex('m').acquire({ signal: controller.signal }))
    await clock.advance(1)
    controller.abort()
    await clock.advance(5000)
    expect(waiter.error).toMatchObject({ name: 'AbortError' })
    expect(calls).toBe(1)
    expect(store.size.locks).toBe(0)
  })

  it('rejects with the abort reason if aborted before a refusal arrives', async () => {
    const { clock, process } = rig(3)
    await process().holdfast.mutex('m').acquire()
    const { holdfast } = process({ plan: [{ delayMs: 50 }] })
    const controller = new AbortController()
    const tried = watch(holdfast.mutex('m').acquire({ timeoutMs: 0, signal: controller.signal }))
    await clock.advance(1)
    controller.abort()
    await clock.advance(200)
    expect(tried.error).toMatchObject({ name: 'AbortError' })
  })

  it('reports an unknown outcome if any attempt may have taken effect', async () => {
    const { clock, process } = rig()
    const { holdfast } = process({
      plan: [
        { untilMs: 5, loseReply: 1, patienceMs: 100 },
        { fromMs: 5, operations: ['acquire'], refuse: 1 },
      ],
    })
    const waiter = watch(holdfast.mutex('m').acquire())
    await clock.advance(8000)
    expect(waiter.error).toMatchObject({
      code: 'HOLDFAST_ENGINE_FAILED',
      outcome: 'unknown',
      lock: 'm',
      cause: { outcome: 'none' },
    })
  })

  it('reports the votes of a quorum, even if the last request reached no node', async () => {
    const { clock, process } = rig()
    const { engine, holdfast } = process()
    const votes = (['late', 'failed', 'granted'] as const).map((vote) => ({ node: vote, vote }))
    const failure = { engine: 'quorum', operation: 'acquire', lock: 'm' }
    let outcome: 'unknown' | 'none' = 'unknown'
    const acquire = async () => {
      const error = new QuorumError({ ...failure, outcome }, votes, 2)
      outcome = 'none'
      throw error
    }
    stub(engine, { acquire })
    const waiter = watch(holdfast.mutex('m').acquire())
    await clock.advance(8000)
    expect(waiter.error).toMatchObject({ code: 'HOLDFAST_NO_QUORUM', outcome: 'unknown', votes })
  })

  it('rethrows an error that is not an EngineError unchanged', async () => {
    const { process } = rig()
    const { engine, holdfast } = process()
    const bug = new TypeError('a bug')
    stub(engine, { acquire: () => Promise.reject(bug) })
    await expect(holdfast.mutex('m').acquire()).rejects.toBe(bug)
  })

  it('reports its latest position on timeout, and the holder only if still known', async () => {
    const { clock, process } = rig()
    const { engine, holdfast } = process()
    await process().holdfast.mutex('m').acquire()
    for (const [ahead, known] of [
      [0, true],
      [3, false],
    ] as const) {
      const renew = engine.renew.bind(engine)
      const waiting = { state: 'waiting', ahead, ticket: 1, lookMs: 60_000 }
      stub(engine, { renew: async (entries: readonly unknown[]) => entries.map(() => waiting) })
      const waiter = watch(holdfast.mutex('m').acquire({ timeoutMs: 9000 }))
      await clock.advance(9000)
      expect(waiter.error).toMatchObject({ code: 'HOLDFAST_ACQUIRE_TIMEOUT', ahead })
      const { occupant } = waiter.error as { occupant?: unknown }
      expect(occupant !== undefined).toBe(known)
      stub(engine, { renew })
    }
  })

  it('keeps waiting if the engine returns an unrecognized status', async () => {
    const { clock, process } = rig()
    const { engine, holdfast } = process()
    stub(engine, { acquire: async () => ({ state: 'odd' }) })
    const waiter = watch(holdfast.mutex('m').acquire({ timeoutMs: 500 }))
    await clock.advance(499)
    expect(waiter.settled).toBe(false)
    await clock.advance(1)
    expect(waiter.error).toMatchObject({ code: 'HOLDFAST_ACQUIRE_TIMEOUT' })
  })

  it('releases the lock if it is aborted at the moment of its grant', async () => {
    const { clock, process } = rig()
    const { engine, holdfast } = process()
    const lease = await holdfast.mutex('m').acquire()
    let notify: ((status: EntryStatus) => void) | undefined
    stub(engine, {
      wait: () =>
        new Promise((resolve) => {
          notify = resolve
        }),
    })
    const controller = new AbortController()
    const waiter = watch(holdfast.mutex('m').acquire({ signal: controller.signal }))
    await clock.advance(1)
    await lease.release()
    notify?.({ state: 'held', fence: 1, deadline: 10_000 })
    controller.abort()
    await clock.advance(10)
    expect(waiter.error).toMatchObject({ name: 'AbortError' })
    expect(await holdfast.inspect('m')).toBeNull()
  })
})

describe('a lease', () => {
  it('stays released if a renewal reply arrives afterwards', async () => {
    const { clock, process } = rig(1)
    const { holdfast } = process({ plan: [{ operations: ['renew'], delayMs: 50 }] })
    const lease = await holdfast.mutex('m').acquire()
    const renewed = watch(lease.renew())
    await clock.advance(1)
    expect(await lease.release()).toBe(true)
    expect(() => lease.assertHeld()).toThrow(
      expect.objectContaining({ code: 'HOLDFAST_LEASE_LOST' }),
    )
    await clock.advance(200)
    expect(renewed.error).toMatchObject({ code: 'HOLDFAST_LEASE_LOST' })
    expect(lease.state).toBe('released')
  })

  it('is lost if the engine reports it as waiting', async () => {
    const { process } = rig()
    const { engine, holdfast } = process()
    const lease = await holdfast.mutex('m').acquire()
    const waiting = { state: 'waiting', ahead: 0, ticket: 1, lookMs: 0 }
    stub(engine, { renew: async () => [waiting] })
    await expect(lease.renew()).rejects.toMatchObject({ reason: 'refused' })
  })

  it('is unchanged by an empty or unrecognized renewal reply', async () => {
    const { process } = rig()
    const { engine, holdfast } = process()
    const lease = await holdfast.mutex('m').acquire()
    stub(engine, { renew: async () => [] })
    await lease.renew()
    stub(engine, { renew: async () => [{ state: 'odd' }] })
    await lease.renew()
    expect(lease.held).toBe(true)
  })

  it.each(['held', 'unknown'])(
    'expires even if a reply (%s) is read first after a blocked event loop',
    async (state) => {
      const { clock, process } = rig()
      const { engine, holdfast, events } = process()
      const lease = await holdfast.mutex('m').acquire({ ttlMs: 900 })
      let reply: ((statuses: unknown[]) => void) | undefined
      stub(engine, {
        renew: () =>
          new Promise((resolve) => {
            reply = resolve
          }),
      })
      await clock.advance(600)
      const now = clock.now.bind(clock)
      // Time passes, no timer fires, and the reply is read first.
      clock.now = () => 5000
      reply?.([{ state, fence: lease.fence, deadline: 1500, error: new Error('late') }])
      await new Promise((resolve) => setImmediate(resolve))
      clock.now = now
      expect(events.at(-1)).toBe('lost: expired')
      expect(lease.state).toBe('lost')
    },
  )
})

describe('an aborted waiter', () => {
  it('emits no extra error if close() ends before its entry is removed', async () => {
    const { clock, process } = rig()
    const { holdfast, events } = process({
      requestTimeoutMs: 100,
      plan: [{ fromMs: 1, operations: ['release'], loseRequest: 1, patienceMs: 150 }],
    })
    await holdfast.mutex('m').acquire()
    const controller = new AbortController()
    const waiter = watch(holdfast.mutex('m').acquire({ signal: controller.signal }))
    await clock.advance(1)
    controller.abort()
    const closed = watch(holdfast.close())
    await clock.advance(2000)
    expect(waiter.error).toMatchObject({ name: 'AbortError' })
    expect(closed.settled).toBe(true)
    expect(events.filter((each) => each.startsWith('error')).length).toBeLessThanOrEqual(1)
  })
})
