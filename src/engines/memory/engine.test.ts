import { afterEach, describe, expect, it } from 'vitest'
import type { Engine, QueueEntry } from '../../core/contract/engine.ts'
import { ShapeError } from '../../core/contract/errors.ts'
import { queueEntry, SimulatedClock } from '../../testing/index.ts'
import { MemoryStore, memory } from './index.ts'

const engines: Engine[] = []

afterEach(async () => {
  for (const engine of engines.splice(0)) await engine.close()
})

function setUp(keepFenceMs?: number) {
  const clock = new SimulatedClock()
  const store = new MemoryStore({
    clock,
    nowMicros: () => 5_000_000 + clock.now() * 1000,
    ...(keepFenceMs === undefined ? {} : { keepFenceMs }),
  })
  const process = (own?: SimulatedClock) => {
    const engine = memory({ store, ...(own === undefined ? {} : { clock: own }) })
    engines.push(engine)
    return engine
  }
  return { clock, store, process }
}

const enqueue = (engine: Engine, request: QueueEntry) => engine.acquire({ ...request, wait: true })
const never = () => new AbortController().signal

describe('a memory engine', () => {
  it('works without options, with a separate store for each engine', async () => {
    const [one, other] = [memory(), memory()]
    engines.push(one, other)
    const request = queueEntry('lock')
    const before = Date.now() * 1000
    expect(await enqueue(one, request)).toMatchObject({ state: 'held' })
    const separate = await enqueue(other, request)
    expect(separate.state === 'held' && separate.fence >= before).toBe(true)
  })

  it('uses the clock option for both itself and its store', async () => {
    const clock = new SimulatedClock(70)
    const engine = memory({ clock })
    engines.push(engine)
    expect(await enqueue(engine, queueEntry('lock', { ttlMs: 30 }))).toMatchObject({
      deadline: 100,
    })
    await clock.advance(30)
    expect(await engine.inspect('lock')).toBeNull()
  })

  it("reports deadlines on its own clock, not the store's", async () => {
    const { clock, process } = setUp()
    const own = new SimulatedClock(1e6)
    const [a, b] = [process(), process(own)]
    const [first, second] = [
      queueEntry('lock', { ttlMs: 50 }),
      queueEntry('lock', { grantTtlMs: 20 }),
    ]
    expect(await enqueue(a, first)).toMatchObject({ deadline: 50 })
    await enqueue(b, second)
    const pending = b.wait(second, never())
    await clock.advance(10)
    await a.release(first)
    expect(await pending).toMatchObject({ state: 'held', deadline: 1e6 + 20 })
  })

  it('skips the waiters of a closed engine', async () => {
    const { process } = setUp()
    const [a, b, c] = [process(), process(), process()]
    const [first, second, third] = [queueEntry('lock'), queueEntry('lock'), queueEntry('lock')]
    await enqueue(a, first)
    await enqueue(b, second)
    await enqueue(c, third)
    await b.close()
    await a.release(first)
    expect(await c.wait(third, never())).toMatchObject({ state: 'held' })
  })
})

describe('wait', () => {
  it('prompts an immediate poll if the waiter has expired or was removed', async () => {
    const { clock, process } = setUp()
    const [a, b] = [process(), process()]
    const [holder, swept, removed] = [
      queueEntry('lock'),
      queueEntry('lock', { waitTtlMs: 10 }),
      queueEntry('lock'),
    ]
    await enqueue(a, holder)
    await enqueue(b, swept)
    await enqueue(b, removed)
    const pending = [b.wait(swept, never()), b.wait(removed, never())]
    await clock.advance(10)
    expect(await a.release(removed)).toBe(true)
    expect(await Promise.all(pending)).toMatchObject([
      { state: 'waiting', lookMs: 0 },
      { state: 'waiting', lookMs: 0 },
    ])
  })

  it('notifies every call that waits on the same queue entry', async () => {
    const { process } = setUp()
    const a = process()
    const [holder, waiter] = [queueEntry('lock'), queueEntry('lock')]
    await enqueue(a, holder)
    await enqueue(a, waiter)
    const pending = [a.wait(waiter, never()), a.wait(waiter, never())]
    await a.release(holder)
    expect(await Promise.all(pending)).toMatchObject([{ state: 'held' }, { state: 'held' }])
  })

  it('resolves with a grant that a poll in its own process found', async () => {
    const { clock, process } = setUp()
    const a = process()
    const waiter = queueEntry('lock', { ttlMs: 500 })
    await enqueue(a, queueEntry('lock', { ttlMs: 10 }))
    await enqueue(a, waiter)
    const pending = a.wait(waiter, never())
    await clock.advance(10)
    const [polled] = await a.renew([waiter])
    expect(await pending).toEqual(polled)
    expect(polled).toMatchObject({ state: 'held', deadline: 510 })
  })

  it("ignores notifications from before the entry's latest status", async () => {
    const { clock, process } = setUp()
    const [a, b] = [process(), process()]
    const waiter = queueEntry('lock', { waitTtlMs: 10 })
    await enqueue(a, queueEntry('lock'))
    await enqueue(b, waiter)
    await clock.advance(10)
    await a.inspect('lock')
    await enqueue(b, waiter)
    const controller = new AbortController()
    const pending = b.wait(waiter, controller.signal)
    controller.abort('enough')
    await expect(pending).rejects.toBe('enough')
  })

  it('for an unknown queue entry ends only when its signal aborts', async () => {
    const { process } = setUp()
    const a = process()
    const stranger = queueEntry('lock')
    const [one, other] = [new AbortController(), new AbortController()]
    const pending = [a.wait(stranger, one.signal), a.wait(stranger, other.signal)]
    const outcomes = Promise.allSettled(pending)
    expect(await a.renew([stranger])).toEqual([{ state: 'absent' }])
    one.abort('one')
    other.abort('other')
    expect(await outcomes).toMatchObject([{ reason: 'one' }, { reason: 'other' }])
  })
})

describe('the store', () => {
  it('keeps only the last fencing token of a free lock, and only for keepFenceMs', async () => {
    const { clock, store, process } = setUp(1_000)
    const a = process()
    for (let round = 0; round < 50; round++) {
      const request = queueEntry(`lock ${round}`)
      await enqueue(a, request)
      await a.release(request)
    }
    expect(store.size).toEqual({ locks: 0, fences: 50 })
    await clock.advance(2_000)
    for (let round = 0; round < 25; round++) {
      const request = queueEntry('another')
      await enqueue(a, request)
      await a.release(request)
    }
    expect(store.size).toEqual({ locks: 0, fences: 1 })
  })

  it('issues tokens above every pruned one, even after the wall clock is set back', async () => {
    const clock = new SimulatedClock()
    let wallMicros = 9_000_000
    const nowMicros = () => wallMicros
    const a = memory({ store: new MemoryStore({ clock, nowMicros, keepFenceMs: 1_000 }) })
    engines.push(a)
    const request = queueEntry('lock')
    expect(await enqueue(a, request)).toMatchObject({ fence: 9_000_000 })
    await a.release(request)
    await clock.advance(2_000)
    wallMicros = 5_000_000
    await enqueue(a, queueEntry('another'))
    expect(await enqueue(a, queueEntry('lock'))).toMatchObject({ fence: 9_000_001 })
  })

  it('bounds the number of stored tokens, and issues tokens above the evicted ones', async () => {
    const clock = new SimulatedClock()
    let wallMicros = 9_000_000
    const store = new MemoryStore({ clock, nowMicros: () => wallMicros })
    const a = memory({ store })
    engines.push(a)
    for (let order = 0; order < 1500; order++) {
      const request = queueEntry(`order ${order}`)
      await enqueue(a, request)
      await a.release(request)
      if (order === 0) wallMicros = 5_000_000
    }
    expect(store.size.fences).toBeLessThanOrEqual(1000)
    expect(await enqueue(a, queueEntry('order 0'))).toMatchObject({ fence: 9_000_001 })
  })

  it.each([
    [undefined, 1000],
    [60_000, 1500],
  ])('with keepFenceMs %s, keeps %i tokens of locks released together', async (keepMs, fences) => {
    const { store, process } = setUp(keepMs)
    const engine = process()
    const entries = Array.from({ length: 1500 }, (_, id) => queueEntry(`order:${id}`))
    for (const entry of entries) await enqueue(engine, entry)
    for (const entry of entries) await engine.release(entry)
    expect(store.size).toEqual({ locks: 0, fences })
  })

  it('prunes expired leases of locks that are never accessed again', async () => {
    const { clock, store, process } = setUp()
    const a = process()
    for (let round = 0; round < 50; round++) {
      await enqueue(a, queueEntry(`lock ${round}`, { ttlMs: 100 }))
      await enqueue(a, queueEntry(`lock ${round}`, { waitTtlMs: 100 }))
    }
    await clock.advance(1_000)
    expect(store.size.locks).toBe(50)
    for (let round = 0; round < 60; round++) {
      const request = queueEntry('another')
      await enqueue(a, request)
      await a.release(request)
    }
    expect(store.size.locks).toBe(0)
  })

  it('stores no fencing token for a lock that was never granted', async () => {
    const { store, process } = setUp()
    const a = process()
    expect(await a.release(queueEntry('lock'))).toBe(false)
    expect(await a.inspect('lock')).toBeNull()
    expect(await a.renew([queueEntry('lock')])).toEqual([{ state: 'absent' }])
    expect(store.size).toEqual({ locks: 0, fences: 0 })
  })

  it('issues larger fencing tokens than an earlier store did', async () => {
    const { clock, process } = setUp()
    const before = await enqueue(process(), queueEntry('lock'))
    await clock.advance(1)
    const next = new MemoryStore({ clock, nowMicros: () => 5_000_000 + clock.now() * 1000 })
    const engine = memory({ store: next })
    engines.push(engine)
    const after = await enqueue(engine, queueEntry('lock'))
    expect(before).toMatchObject({ fence: 5_000_000 })
    expect(after).toMatchObject({ fence: 5_001_000 })
  })
})

it('throws ShapeError if a caller requests a lock as a different kind', () => {
  const { store } = setUp()
  const process = { closed: false, tell: () => undefined }
  const claim = { ...queueEntry('lock'), wait: false }
  expect(store.acquire(claim, process)).toMatchObject({ state: 'held' })
  const other = { ...claim, shape: { kind: 'semaphore', capacity: 3 } } as const
  expect(() => store.acquire(other, process)).toThrow(ShapeError)
})
