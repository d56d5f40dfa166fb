import type { Holdfast } from 'holdfast'
import { memory } from 'holdfast/memory'
import { describe, expect, it, vi } from 'vitest'
import { rig, watch } from '../../../test/support/simulation/rig.ts'
import { MAX_DIRECT_CALLS } from '../backpressure/admission.ts'
import { sleep } from '../contract/clock.ts'

const NOTICES = '~holdfast-ns:/waits'
const hang = () => new Promise<never>(() => {})

type Call = (holdfast: Holdfast, name: string, signal?: AbortSignal) => Promise<unknown>

const CALLS: Record<'once' | 'getOrCreate' | 'handover', Call> = {
  once: (holdfast, name, signal) => holdfast.once(name, hang, { signal }),
  getOrCreate: (holdfast, name, signal) =>
    holdfast.mutex(name).getOrCreate({ get: () => undefined, create: hang }, { signal }),
  handover: (holdfast, name, signal) =>
    holdfast.mutex(name, { handover: true }).run(hang, { signal }),
}

function setUp() {
  const { clock, store, process } = rig()
  const { holdfast: p, events } = process()
  const [q, observer] = [process().holdfast, process().holdfast]
  const waiting = async () => (await observer.status()).locks.map((lock) => lock.waiting)
  const start = (count: number, call: () => Promise<unknown>) =>
    Array.from({ length: count }, () => watch(call()))
  return { clock, store, process, waiting, start, events, p, q, observer }
}

describe.each(Object.entries<Call>(CALLS))('the local waiters of %s', (name, call) => {
  // The calls behind a stuck handover get entries instead.
  if (name !== 'handover')
    it('are counted by another process, with their waiting time, until they give up', async () => {
      const { clock, p, observer, start, waiting } = setUp()
      const stop = new AbortController()
      start(1, () => call(p, 'a'))
      start(19, () => call(p, 'a', stop.signal))
      await clock.advance(10_500)
      expect(await observer.status()).toMatchObject({
        locks: [{ name: 'a', localWaiters: [{ about: { pid: process.pid }, count: 19 }] }],
        contended: [{ waiting: 19, longestWaitMs: 10_500, rootBlocker: { type: 'holder' } }],
        problems: [{ type: 'long-wait' }],
      })
      const inspected = (await observer.inspect('a'))!
      expect(inspected.waiting).toBe(0)
      expect(await observer.withLocalWaiters([inspected])).toMatchObject([{ waiting: 19 }])
      stop.abort()
      await clock.advance(1000)
      expect([await waiting(), await observer.engine.inspect(NOTICES)]).toEqual([[0], null])
    })

  it('are counted once beside queue entries, even after the first has left', async () => {
    const { clock, p, q, observer, start, waiting } = setUp()
    await observer.mutex('a').acquire()
    const stop = new AbortController()
    start(1, () => call(p, 'a', stop.signal))
    start(4, () => call(p, 'a'))
    start(3, () => call(q, 'a'))
    await clock.advance(1500)
    expect(await waiting()).toEqual([8])
    stop.abort()
    await clock.advance(2000)
    expect(await waiting()).toEqual([7])
  })
})

it('counts the deferred calls of a burst', async () => {
  const { clock, p, q, start, waiting } = setUp()
  await q.mutex('a').acquire()
  start(MAX_DIRECT_CALLS + 300, () => p.mutex('a').acquire())
  await clock.advance(1100)
  expect((await q.inspect('a'))?.waiting).toBe(MAX_DIRECT_CALLS + 100)
  expect(await waiting()).toEqual([MAX_DIRECT_CALLS + 300])
})

it('stores nothing for short waits, queued calls or elections, and stops its timer', async () => {
  const { clock, p, q, start } = setUp()
  const acquire = vi.spyOn(p.engine, 'acquire')
  const lease = await q.mutex('b').acquire()
  start(2, () => p.mutex('b').run(() => {}))
  start(30, () => p.once('a', () => sleep(clock, 900)))
  start(2, async () => (await p.election('e').campaign({ timeoutMs: 4000 })).name)
  await clock.advance(5000)
  await lease.release()
  await clock.advance(2000)
  expect(acquire.mock.calls.map(([{ name }]) => name)).not.toContain(NOTICES)
  const scans = vi.spyOn(p.runtime.scheduler, 'participants', 'get')
  await clock.advance(5000)
  expect(scans).not.toHaveBeenCalled()
})

it('sends one notice a second for the 100 longest waits, and withdraws it on close', async () => {
  const { clock, p, observer, start, waiting } = setUp()
  const acquire = vi.spyOn(p.engine, 'acquire')
  for (let key = 100; key < 220; key++) {
    start(2, () => CALLS.once(p, `k${key}`))
    await clock.advance(1)
  }
  await clock.advance(5000)
  expect(acquire.mock.calls.filter(([{ name }]) => name === NOTICES)).toHaveLength(5)
  expect(await waiting()).toEqual(Array.from({ length: 120 }, (_, index) => Number(index < 100)))
  await p.close()
  expect(await observer.engine.inspect(NOTICES)).toBeNull()
})

it('counts overlapping notices once, and lets those of a cut-off process expire', async () => {
  const { clock, p, observer, start, waiting, events } = setUp()
  vi.spyOn(p.engine, 'release').mockRejectedValue(new Error('down'))
  start(3, () => CALLS.once(p, 'a'))
  await clock.advance(2500)
  expect((await observer.engine.inspect(NOTICES))?.holders).toHaveLength(2)
  expect(await waiting()).toEqual([2])
  vi.spyOn(p.engine, 'acquire').mockRejectedValue(new Error('down'))
  await observer.forceRelease('a')
  expect(await observer.mutex('a').tryAcquire()).not.toBeNull()
  await clock.advance(2600)
  expect(await observer.engine.inspect(NOTICES)).toBeNull()
  expect(events.filter((event) => event.includes(NOTICES))).toEqual([])
})

it('uses mutexes on an engine without semaphores', async () => {
  const { clock, store, process, start } = setUp()
  const [p, q] = [1, 2].map(() => {
    const engine = memory({ clock, store })
    Object.assign(engine, { guarantees: { ...engine.guarantees, kinds: ['mutex'] } })
    const { holdfast } = process({ engine })
    start(3, () => CALLS.handover(holdfast, 'a'))
    return holdfast
  })
  await clock.advance(3500)
  expect((await p!.status()).locks).toMatchObject([{ name: 'a', waiting: 5 }])
  await q!.close()
})

it('reports the locks if the notices are unreadable or malformed', async () => {
  const { p, observer, waiting } = setUp()
  await p.mutex('a').acquire()
  const inspect = observer.engine.inspect.bind(observer.engine)
  const spy = vi.spyOn(observer.engine, 'inspect').mockImplementation(() => inspect('a'))
  expect(await waiting()).toEqual([0])
  spy.mockImplementation((name) => (name === 'a' ? inspect(name) : Promise.reject(new Error('no'))))
  expect(await waiting()).toEqual([0])
})

describe('a possible deadlock', () => {
  const REJECT = { onDeadlock: 'reject' } as const
  const cycles = async (holdfast: Holdfast) =>
    (await holdfast.status({ longWaitMs: 0 })).problems.flatMap((problem) =>
      problem.type === 'deadlock' ? [problem.deadlock] : [],
    )

  it('describes a nested call that may not be awaited, unless it opted in to rejection', async () => {
    const { clock, p } = setUp()
    watch(p.mutex('a').run(() => p.mutex('a').acquire()))
    watch(p.mutex('b').run(() => p.mutex('b').acquire(REJECT)))
    await clock.advance(10)
    const { problems, deadlocks } = await p.status()
    expect(problems.map(({ title, names }) => `${title} ${names.join()}`).sort()).toEqual([
      'Deadlock b',
      'Possible deadlock a',
    ])
    expect(deadlocks.filter(({ possible }) => possible)).toMatchObject([{ locks: ['a'] }])
    const diagnosis = watch(p.diagnose())
    await clock.advance(6000)
    expect(diagnosis.value?.map(({ seen }) => seen).join()).toMatch(/Possible deadlock: .*"a"/)
  })

  it.each([
    ['two processes', false, {}],
    ['one process', true, {}],
    ['one process with handover', true, { handover: true }],
  ])('is inferred from acquire() in %s, and rejects nothing', async (_, isShared, mode) => {
    const { clock, p, q, observer } = setUp()
    const transfer = async (holdfast: Holdfast, from: string, to: string) => {
      await holdfast.mutex(from, mode).acquire()
      await sleep(clock, 10)
      await holdfast.mutex(to, mode).acquire(REJECT)
    }
    const calls = [transfer(p, 'a', 'b'), transfer(isShared ? p : q, 'b', 'a')].map(watch)
    await clock.advance(3000)
    expect(await cycles(observer)).toEqual([])
    watch(p.mutex('a', mode).acquire())
    await clock.advance(4000)
    const participants = [
      { waitsFor: 'a', holds: ['b'] },
      { waitsFor: 'b', holds: ['a'] },
    ]
    expect(await cycles(observer)).toMatchObject([
      { locks: ['a', 'b'], participants, possible: true, inferred: true },
    ])
    expect((await observer.status()).problems).toEqual([])
    await clock.advance(6000)
    expect((await observer.status()).problems).toMatchObject([
      { title: 'Possible deadlock', advice: expect.stringContaining('acquire()') },
    ])
    expect(calls.some(({ settled }) => settled)).toBe(false)
  })

  it('joins acquire() with run(), and does not repeat a recorded cycle', async () => {
    const { clock, p, q } = setUp()
    await p.mutex('a').acquire()
    watch(q.mutex('b').run(() => q.mutex('a').acquire()))
    watch(p.mutex('self').run(() => p.mutex('self').acquire()))
    await clock.advance(10)
    watch(p.mutex('b').acquire())
    await clock.advance(4500)
    expect((await cycles(p)).map(({ locks }) => locks)).toEqual([['self'], ['a', 'b']])
  })

  it('is not inferred from hung callbacks, a pending all() or a leader', async () => {
    const { clock, p, q, start } = setUp()
    watch(q.mutex('z').run(hang))
    await p.election('e').campaign()
    watch(p.all([p.mutex('y'), p.mutex('z')]).acquire())
    for (const name of ['a', 'b']) watch(p.mutex(name).run(hang))
    watch(q.mutex('c').run(() => sleep(clock, 5).then(() => q.mutex('y').acquire())))
    await clock.advance(10)
    for (const name of ['a', 'b', 'c']) start(1, () => p.mutex(name).acquire())
    await clock.advance(12_000)
    expect([await cycles(p), await p.engine.inspect(NOTICES)]).toEqual([[], null])
  })

  it('is reported only by status() if it is inferred, because slow tasks look the same', async () => {
    const { clock, p, observer } = setUp()
    for (const name of ['a', 'b', 'a', 'b']) {
      watch(p.mutex(name).acquire())
      await clock.advance(10)
    }
    await clock.advance(5000)
    expect(await cycles(observer)).toHaveLength(1)
    expect([await observer.deadlocks(), await observer.deadlocksOf(['a'])]).toEqual([[], []])
    expect(await observer.status({ prefix: 'a' })).toMatchObject({ locks: [{ name: 'a' }] })
    const blocked = { rootBlocker: { type: 'holder' } }
    expect(await observer.status()).toMatchObject({
      deadlocks: [{ possible: true, inferred: true }],
      contended: [blocked, blocked],
      problems: [],
    })
    const diagnosis = watch(observer.diagnose())
    await clock.advance(6000)
    expect(diagnosis.value?.map(({ code }) => code)).not.toContain('deadlock')
  })

  it('is not inferred on busy servers, however long their queues are', async () => {
    const { clock, p, q, start } = setUp()
    for (const holdfast of [p, q]) {
      for (const name of ['a', 'b', 'c']) {
        start(6, async () => {
          const lease = await holdfast.mutex(name).acquire()
          await sleep(clock, 2500)
          await lease.release()
        })
      }
    }
    for (let step = 0; step < 40; step++) {
      await clock.advance(500)
      expect(await cycles(p)).toEqual([])
    }
  })
})
