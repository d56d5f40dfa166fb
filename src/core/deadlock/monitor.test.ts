import {
  AcquireTimeoutError,
  DeadlockError,
  EngineError,
  type HoldfastOptions,
  type Lock,
  type RunOptions,
} from 'holdfast'
import { describe, expect, it, vi } from 'vitest'
import { type Outcome, rig, watch } from '../../../test/support/simulation/rig.ts'
import { sleep } from '../contract/clock.ts'

const REJECT = { onDeadlock: 'reject' } as const
const HANDOVER = { handover: true }

function setUp(options: HoldfastOptions = {}) {
  const { clock, process } = rig()
  const warnings: string[] = []
  const start = (label: string) => {
    const { holdfast } = process({ ...options, label })
    vi.spyOn(holdfast.runtime, 'emitWarning').mockImplementation(
      ({ seen }) => void warnings.push(seen),
    )
    return holdfast
  }
  const nest = (outer: Pick<Lock, 'run'>, inner: Lock, call?: RunOptions, afterMs = 10) =>
    watch(outer.run(() => sleep(clock, afterMs).then(() => inner.run(() => 'done', call))))
  return { clock, warnings, nest, p: start('p'), q: start('q') }
}

function results(calls: Outcome<unknown>[]): string[] {
  return calls.map(
    ({ error, settled }) => (error as Error | undefined)?.name ?? (settled ? 'done' : 'waiting'),
  )
}

describe.each([{ handover: false }, HANDOVER])('opposite lock orders with %o', (mode) => {
  function opposite(first?: RunOptions, second?: RunOptions, secondAfterMs?: number) {
    const w = setUp()
    const calls = [
      w.nest(w.p.mutex('a', mode), w.p.mutex('b', mode), first),
      w.nest(w.q.mutex('b', mode), w.q.mutex('a', mode), second, secondAfterMs),
    ]
    return { ...w, calls }
  }

  it('warns once per process and keeps waiting', async () => {
    const { clock, p, q, calls, warnings } = opposite()
    await clock.advance(30_000)
    expect(results(calls)).toEqual(['waiting', 'waiting'])
    expect(warnings).toHaveLength(2)
    expect(warnings[0]).toContain('(p) holds "a" and waits for "b"')
    expect(await p.deadlocks()).toMatchObject([
      { locks: ['a', 'b'], processes: [{ pid: process.pid }] },
    ])
    const diagnosis = watch(p.diagnose())
    await clock.advance(6000)
    expect(diagnosis.value?.map(({ code }) => code)).toContain('deadlock')
    await Promise.all([p.close(), q.close()])
    expect(clock.timers).toBe(0)
  })

  it.each([500, 1000, 20_000])('names the deadlock in a timeout of %i ms', async (timeoutMs) => {
    const { clock, calls } = opposite({ timeoutMs }, { timeoutMs: timeoutMs + 100 })
    await clock.advance(timeoutMs + 50)
    const error = calls[0]!.error as AcquireTimeoutError
    expect(error).toBeInstanceOf(AcquireTimeoutError)
    expect(error.deadlock?.locks).toEqual(['a', 'b'])
    expect(error.message).toMatch(/part of a possible deadlock(?!.*timeoutMs)/)
  })

  it('rejects exactly one participant', async () => {
    const { clock, p, calls, warnings } = opposite(REJECT, REJECT)
    await clock.advance(2500)
    expect(results(calls).sort()).toEqual(['DeadlockError', 'done'])
    expect(warnings).toEqual([])
    expect((await p.status()).locks).toEqual([])
  })

  it('rejects the only participant that opted in, however long it has waited', async () => {
    const { clock, calls } = opposite(REJECT, {}, 70_000)
    await clock.advance(72_500)
    expect(results(calls)).toEqual(['DeadlockError', 'done'])
  })

  it('detects a task that waits for itself behind 150 unrelated waiters', async () => {
    const { clock, p, nest } = setUp(REJECT)
    const lock = p.mutex('a', mode)
    const call = nest(lock, lock)
    const others = Array.from({ length: 150 }, () => watch(lock.run(() => {})))
    await clock.advance(2500)
    expect(call.error).toBeInstanceOf(DeadlockError)
    expect(new Set(results(others))).toEqual(new Set(['done']))
  })

  it('ignores a nested call that outlives its run', async () => {
    const { clock, p, q, nest } = setUp(REJECT)
    const a = p.mutex('a', mode)
    const calls: Outcome<unknown>[] = [nest(q.mutex('b'), q.mutex('a'))]
    void a.run(() => void calls.push(watch(p.mutex('b').run(() => {}))))
    calls.push(watch(a.run(() => sleep(clock, 5000))))
    await clock.advance(6000)
    expect(results(calls)).toEqual(['done', 'done', 'done'])
  })
})

it('ignores unrelated tasks of two processes', async () => {
  const { clock, p, q, nest, warnings } = setUp()
  void p.mutex('a').run(() => sleep(clock, 9000))
  void q.mutex('b').run(() => sleep(clock, 9000))
  nest(p.mutex('x'), p.mutex('b'))
  nest(q.mutex('y'), q.mutex('a'))
  await clock.advance(5000)
  expect([await p.deadlocks(), warnings]).toEqual([[], []])
})

it('reports a semaphore only when every holder is blocked', async () => {
  const { clock, p, nest } = setUp(REJECT)
  const api = p.semaphore('api', { capacity: 7 })
  const calls = [1, 1, 1, 1, 1, 1, 5000].map((afterMs) => nest(api, api, {}, afterMs))
  await clock.advance(4900)
  expect(calls.some(({ settled }) => settled)).toBe(false)
  await clock.advance(2500)
  expect(results(calls).filter((result) => result !== 'done')).toEqual(['DeadlockError'])
  expect(String(calls.find(({ error }) => error)?.error)).toContain('and 2 more')
})

it('detects a nested reader behind a waiting writer', async () => {
  const { clock, p, q, nest } = setUp({ ...REJECT, recordCallSite: true })
  const { read } = p.readWriteLock('doc')
  const calls = [nest(read, read), watch(q.readWriteLock('doc').write.run(() => {}))]
  await clock.advance(1500)
  expect(results(calls)).toEqual(['DeadlockError', 'done'])
  expect(String(calls[0]!.error)).toMatch(/queued behind process .* \(q\)/)
})

it('rejects several calls if no single victim breaks all overlapping cycles', async () => {
  const { clock, p, nest } = setUp()
  const { read, write } = p.readWriteLock('doc')
  const calls = [
    nest(p.mutex('a'), write),
    ...[1, 2, 3].map(() => nest(read, p.mutex('a'), REJECT)),
  ]
  await clock.advance(2000)
  expect(results(calls)).toEqual(['done', 'DeadlockError', 'DeadlockError', 'DeadlockError'])
})

it.each([1, 20])('counts the %i locks that a pending all() has acquired', async (length) => {
  const { clock, p, q, nest } = setUp({ recordCallSite: true })
  const other = nest(q.mutex('z'), q.mutex('a0'))
  const locks = [...Array.from({ length }, (_, index) => `a${index}`), 'z'].map((name) =>
    p.mutex(name),
  )
  const all = watch(p.all(locks).run(() => {}, REJECT))
  await clock.advance(1500)
  expect(results([all, other])).toEqual(['DeadlockError', 'done'])
})

it('keeps the entries of a large uncontended all() small', async () => {
  const { p } = setUp()
  const acquire = vi.spyOn(p.engine, 'acquire')
  await p.all(Array.from({ length: 50 }, (_, index) => p.mutex(`a${index}`))).run(() => {})
  expect(acquire).toHaveBeenCalledTimes(50)
  expect(Math.max(...acquire.mock.calls.map(([{ about }]) => about.length))).toBeLessThan(700)
})

it('does not report a cycle that the second read no longer finds', async () => {
  const { clock, p, nest } = setUp()
  nest(p.mutex('a'), p.mutex('a'), { timeoutMs: 50 })
  await clock.advance(20)
  const stale = await p.engine.inspect('a')
  nest(p.mutex('a'), p.mutex('a'))
  await clock.advance(100)
  vi.spyOn(p.engine, 'inspect').mockResolvedValueOnce(stale)
  expect(await p.deadlocks()).toEqual([])
  expect(await p.deadlocks()).toHaveLength(1)
})

it('checks again after a failed read, on an engine that reports no times', async () => {
  const { clock, p, nest } = setUp(REJECT)
  const inspect = p.engine.inspect.bind(p.engine)
  vi.spyOn(p.engine, 'inspect')
    .mockRejectedValueOnce(new Error('down'))
    .mockImplementation(async (name) => {
      const state = (await inspect(name))!
      return { ...state, holders: state.holders.map((holder) => ({ ...holder, heldMs: 0 })) }
    })
  const call = nest(p.mutex('a'), p.mutex('a'))
  await clock.advance(1500)
  expect((await p.status()).contended).toMatchObject([{ longestWaitMs: null }])
  await clock.advance(1000)
  expect(call.error).toBeInstanceOf(DeadlockError)
})

describe('the cost of automatic checks', () => {
  it('is zero for waiters that hold nothing', async () => {
    const { clock, p } = setUp(REJECT)
    const inspect = vi.spyOn(p.engine, 'inspect')
    await p.mutex('a').acquire()
    watch(p.mutex('a').acquire())
    await clock.advance(5000)
    expect(inspect).not.toHaveBeenCalled()
  })

  it.each([
    { holdMs: 100, handover: false, maxReads: 5 },
    { holdMs: 100, handover: true, maxReads: 5 },
    { holdMs: 60_000, handover: false, maxReads: 2500 },
    { holdMs: 60_000, handover: true, maxReads: 2500 },
  ])('is bounded for 1,000 nested waiters: %o', async ({ holdMs, handover, maxReads }) => {
    const { clock, p } = setUp(REJECT)
    const inspect = vi.spyOn(p.engine, 'inspect')
    const work = () => p.mutex('hot', { handover }).run(() => sleep(clock, holdMs))
    for (let user = 0; user < 1000; user++) watch(p.mutex(`user:${user}`).run(work))
    await clock.advance(5000)
    expect(inspect.mock.calls.length).toBeLessThanOrEqual(maxReads)
  })
})

it('keeps the order of stalled local waiters, of which one per task gets an entry', async () => {
  const { clock, p } = setUp()
  const order: number[] = []
  const work = (index: number) =>
    p.mutex('a', HANDOVER).run(() => sleep(clock, 2000).then(() => order.push(index)))
  void p.mutex('job').run(() => Promise.all([0, 1, 2, 3].map(work)))
  await clock.advance(1500)
  // The first waiter has an entry in any case.
  expect((await p.inspect('a'))?.waiting).toBe(2)
  await clock.advance(7000)
  expect([order, await p.inspect('a')]).toEqual([[0, 1, 2, 3], null])
})

it('leaves nothing behind after the forced release of a deadlocked handover', async () => {
  const { clock, p, q, nest } = setUp()
  nest(p.mutex('a', HANDOVER), p.mutex('a', HANDOVER))
  await clock.advance(1500)
  await q.forceRelease('a')
  await clock.advance(10)
  expect(await q.inspect('a')).toBeNull()
})

it('validates its options', () => {
  const { p } = setUp()
  expect(() => p.mutex('a', { onDeadlock: 'abort' as never })).toThrow('onDeadlock must be')
  expect(() => p.mutex('a', { recordCallSite: 1 as never })).toThrow('recordCallSite must be')
})

it('follows a cycle through once and an election', async () => {
  const { clock, p, q } = setUp()
  const calls = [
    watch(p.once('key', () => sleep(clock, 10).then(() => p.election('e').campaign(REJECT)))),
    watch(q.election('e').lead(() => sleep(clock, 10).then(() => q.once('key', () => 1)))),
  ]
  await clock.advance(1500)
  expect(calls[0]!.error).toMatchObject({ deadlock: { locks: ['e', 'key'] } })
})

it('removes a probe of a large all() whose reply was lost', async () => {
  const { clock, p, q } = setUp()
  await q.mutex('z').acquire()
  const release = vi.spyOn(p.engine, 'release')
  const failure = { engine: 'memory', operation: 'acquire', transient: true, problem: 'no reply' }
  watch(
    p.all(Array.from({ length: 9 }, (_, index) => p.mutex(`a${index}`))).run(() => {
      vi.spyOn(p.engine, 'acquire').mockRejectedValueOnce(
        new EngineError({ ...failure, outcome: 'unknown' }),
      )
      return p.mutex('z').acquire()
    }),
  )
  await clock.advance(500)
  const [waiter] = (await p.inspect('z'))!.waiters
  expect(waiter!.holds).toHaveLength(9)
  expect(release).toHaveBeenCalledOnce()
  expect(release.mock.calls[0]![0].identity).not.toBe(waiter!.identity)
})

it('uses the capacity that the waiter requested', async () => {
  const { clock, p, nest } = setUp(REJECT)
  const call = nest(p.semaphore('api', { capacity: 2 }), p.semaphore('api', { capacity: 1 }))
  await clock.advance(1500)
  expect(call.error).toBeInstanceOf(DeadlockError)
})

it('still reports a handover deadlock after an unrelated waiter times out', async () => {
  const { clock, nest, p, q } = setUp()
  const mutex = p.mutex('a', HANDOVER)
  nest(mutex, mutex)
  const unrelated = watch(mutex.acquire({ timeoutMs: 8000 }))
  await clock.advance(8001)
  expect(unrelated.error).toBeInstanceOf(AcquireTimeoutError)
  const cycles = q.deadlocks()
  await clock.advance(5000)
  expect(await cycles).toMatchObject([{ locks: ['a'] }])
})

it('advises reentrant for one nested lock, and a lock order for several', async () => {
  const { clock, nest, p, q } = setUp()
  nest(p.mutex('a'), p.mutex('a'))
  nest(q.mutex('b'), q.mutex('c'))
  nest(q.mutex('c'), q.mutex('b'))
  const logs = [p, q].map(({ runtime }) => vi.spyOn(runtime, 'emitWarning'))
  await clock.advance(5000)
  expect(logs.map(({ mock }) => mock.calls.map(([{ advice }]) => advice))).toEqual([
    [expect.stringMatching(/^Pass reentrant: true to the inner run/)],
    [expect.stringMatching(/^Acquire locks in the same order/)],
  ])
})
