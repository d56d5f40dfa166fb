import { createHoldfast, type HoldfastOptions } from 'holdfast'
import { createEngine, type LogStore } from 'holdfast/engine'
import { SimulatedClock } from 'holdfast/testing'
import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { NOTICE_LOCK, noticeLocks } from '../../../src/core/contract/notice.ts'
import { toView } from '../../../src/engines/kit/log-view.ts'
import { ReplayedLock } from '../../../src/engines/kit/replayed-lock.ts'
import { MAX_CACHED_CHARACTERS, ViewCache } from '../../../src/engines/kit/view-cache.ts'
import { atEndOfTick } from '../../../src/system/tick.ts'
import { queueEntry } from '../../../src/testing/contract/steps.ts'
import { itRepeats } from '../../support/repeats.ts'
import { ArrayServer } from './array-store.ts'

let clock: SimulatedClock
let server: ArrayServer
let used: { calls: number; bytes: number }

beforeEach(() => {
  clock = new SimulatedClock(1_000)
  server = new ArrayServer(clock)
  used = { calls: 0, bytes: 0 }
})

const delay = (ms: number) => new Promise<void>((resolve) => clock.setTimer(resolve, ms))
const never = () => new Promise<never>(() => {})
const times = <T>(length: number, one: (index: number) => T) =>
  Array.from({ length }, (_, index) => one(index))
const copiesOf = (text: string) => JSON.stringify([...server.rows]).split(text).length - 1

/** Counts the calls, and the requests and snapshots in both directions. */
function metered(latencyMs = 1): LogStore {
  const store = server.fullClient()
  const count = (value: unknown) =>
    JSON.stringify(value, (key, member) => {
      if (key !== 'request' && key !== 'snapshot')
        return member instanceof Map ? [...member] : member
      used.bytes += member?.length ?? 0
      return null
    })
  async function call<T>(sent: unknown, send: () => Promise<T>): Promise<T> {
    used.calls += 1
    await delay(latencyMs)
    const reply = await send()
    count([sent, reply])
    return reply
  }
  return {
    ...store,
    append: (...args) => call(args[0], () => store.append(...args)),
    appendMany: (...args) => call(args[0], () => store.appendMany!(...args)),
    read: (...args) => call(args[3], () => store.read(...args)),
    compact: (...args) => call({ snapshot: args[2] }, () => store.compact(...args)),
    compactMany: (...args) =>
      call(
        args[0].map(({ snapshot }) => ({ snapshot })),
        () => store.compactMany!(...args),
      ),
  }
}

async function finish<T>(promise: Promise<T>): Promise<T> {
  let isDone = false
  void Promise.allSettled([promise]).then(() => {
    isDone = true
  })
  for (let step = 0; step < 6000; step++) {
    if (isDone) return await promise
    await clock.advance(20)
  }
  throw new Error('The call did not settle.')
}

function open(store = metered(), options: HoldfastOptions = {}) {
  const holdfast = createHoldfast({ engine: createEngine(store, { clock }), clock, ...options })
  onTestFinished(() => finish(holdfast.close()))
  return holdfast
}

async function costOf(action: () => Promise<unknown>) {
  used = { calls: 0, bytes: 0 }
  await action()
  return { ...used }
}

describe('waiting', () => {
  itRepeats([1, 10], 'costs two calls a second for %s standbys after a minute', async (locks) => {
    const owner = open(server.client())
    const leases = await Promise.all(times(locks, (n) => owner.mutex(`${n}`).acquire()))
    const standby = open()
    const next = Promise.all(times(locks, (n) => standby.mutex(`${n}`).acquire()))
    await clock.advance(60_000)
    expect((await costOf(() => clock.advance(30_000))).calls / 30).toBeLessThanOrEqual(2)
    const releasedAt = clock.now()
    for (const lease of leases) await lease.release()
    await finish(next)
    expect(clock.now() - releasedAt).toBeLessThan(800)
  })

  it.each([1, 10])('costs 150 kB a second for each of %i queues of 300', async (locks) => {
    const all = times(3, () => open())
    for (let n = 0; n < 301 * locks; n++)
      all[n % 3]!.mutex(`${n % locks}`)
        .acquire()
        .catch(() => {})
    await clock.advance(3000)
    const { calls, bytes } = await costOf(() => clock.advance(20_000))
    expect(bytes / 20 / locks).toBeLessThan(150_000)
    expect(calls / 20).toBeLessThan(30 + locks)
  })

  it('costs at most twice the bytes per call in a queue of 900 as in one of 30', async () => {
    const all = times(3, () => open())
    const perCall = async (length: number) => {
      const burst = () =>
        Promise.all(times(length, (n) => all[n % 3]!.mutex(`${length}`).run(() => {})))
      return (await costOf(() => finish(burst()))).bytes / length
    }
    expect(await perCall(900)).toBeLessThanOrEqual(2 * (await perCall(30)))
  })

  it.each([10_000, 60_000])('takes few calls per handoff with a TTL of %i ms', async (ttlMs) => {
    const all = times(4, () => open(metered(2), { ttlMs }))
    const loops = (workMs: number) =>
      Promise.all(
        all.map(async (holdfast) => {
          for (let n = 0; n < 25; n++) await holdfast.mutex('lock').run(() => delay(workMs))
        }),
      )
    expect((await costOf(() => finish(loops(20)))).calls / 100).toBeLessThan(8)
    // The pace of the longer leases must not persist.
    const startedAt = clock.now()
    await finish(loops(0))
    expect((clock.now() - startedAt) / 100).toBeLessThan(7)
  })
})

describe('different names', () => {
  it.each([64, 640])('share their calls, with %i in flight', async (names) => {
    const holdfast = open()
    const loop = async (name: number) => {
      for (let n = 0; n < 8; n++) await holdfast.mutex(`${name}`).run(() => {})
    }
    const { calls } = await costOf(() => finish(Promise.all(times(names, loop))))
    expect(calls / names / 8).toBeLessThan(0.1)
  })

  it.each([
    ['with', {}, 10_000],
    ['without', { appendMany: undefined }, 60_000],
  ])('are granted beside 2,000 leases, %s shared calls', async (_, methods, ttlMs) => {
    const holdfast = open({ ...metered(25), ...methods }, { ttlMs })
    const leases = await finish(Promise.all(times(2000, (n) => holdfast.mutex(`${n}`).acquire())))
    const free = async (n: number) => {
      await delay((n * ttlMs) / 100)
      await holdfast.mutex(`free ${n}`).run(() => {}, { timeoutMs: 500 })
    }
    await finish(Promise.all(times(100, free)))
    expect(leases.filter(({ held }) => !held)).toEqual([])
  })

  it.each([
    ['hangs', never],
    ['is refused', () => Promise.reject(new Error('refused'))],
  ])('are served if every call with another name %s', async (_, fail) => {
    const store = metered()
    const holdfast = open({
      ...store,
      append: (one, signal) => (one.name === 'bad' ? fail() : store.append(one, signal)),
      appendMany: (all, signal) =>
        all.some(({ name }) => name === 'bad') ? fail() : store.appendMany!(all, signal),
      explain: (cause) => ({ outcome: 'none', transient: false, problem: 'refused', cause }),
    })
    const calls = ['a', 'bad', 'c'].map((name) => holdfast.mutex(name).run(() => name))
    expect(await finish(Promise.allSettled(calls))).toMatchObject([
      { value: 'a' },
      { reason: { lock: 'bad' } },
      { value: 'c' },
    ])
  })

  it('share no call that is much larger than one of them may be', async () => {
    const store = metered()
    const sizes: number[] = []
    const holdfast = open({
      ...store,
      appendMany: (all, signal) => {
        sizes.push(all.reduce((sum, { request }) => sum + request.length, 0))
        return store.appendMany!(all, signal)
      },
    })
    await finish(Promise.all(times(160, (n) => holdfast.once(`${n}`, () => 'x'.repeat(15_000)))))
    expect(Math.max(...sizes)).toBeGreaterThan(15_000)
    expect(Math.max(...sizes)).toBeLessThan(40_000)
  })

  it('each get an error with their own name', async () => {
    const { engine } = open({ ...metered(), appendMany: never })
    const calls = ['a', 'b'].map((name) => engine.release(queueEntry(name)).catch(String))
    expect(await finish(Promise.all(calls))).toEqual([
      expect.stringContaining('lock "a"'),
      expect.stringContaining('lock "b"'),
    ])
  })

  it("get no other call's name if the engine closes before their batch is sent", async () => {
    const engine = createEngine(metered(), { clock })
    await finish(engine.release(queueEntry('first')))
    const calls = ['a', 'b'].map((name) => engine.release(queueEntry(name)).catch(String))
    // The calls join their batch at the end of this tick, and it is sent at the end of the next.
    await new Promise<void>(atEndOfTick)
    await engine.close()
    expect(await finish(Promise.all(calls))).toEqual([
      expect.stringContaining('lock "a" was closed'),
      expect.stringContaining('lock "b" was closed'),
    ])
  })
})

describe('a result', () => {
  it.each([10, 900_000])('of %i characters is sent once if replies are lost', async (length) => {
    const store = metered()
    let sent = 0
    let losses = 2
    const append: LogStore['append'] = async (one, signal) => {
      if (one.request.includes('secret')) sent += 1
      const log = await store.append(one, signal)
      return sent > 0 && losses-- > 0 ? await never() : log
    }
    const value = 'secret'.padEnd(length)
    expect(
      await finish(open({ ...store, append }, { ttlMs: 60_000 }).once('key', () => value)),
    ).toBe(value)
    expect([sent, copiesOf('secret')]).toEqual([1, 1])
    expect(await finish(open().once('key', () => 'again'))).toBe(value)
  })

  it('is sent again if its request was lost', async () => {
    const store = metered()
    let losses = 1
    const append: LogStore['append'] = (one, signal) =>
      one.request.includes('secret') && losses-- > 0 ? never() : store.append(one, signal)
    await finish(open({ ...store, append }).once('key', () => 'secret'))
    expect(await finish(open().once('key', () => 'again'))).toBe('secret')
  })

  it('is gone when forgetResult resolves, even if compactions lose a race', async () => {
    const store = server.client()
    let losses = 2
    const compact: LogStore['compact'] = async (...args) => {
      if (losses-- <= 0) await delay(50).then(() => store.compact(...args))
    }
    const holdfast = open({ ...store, compact })
    await holdfast.once('key', () => 'secret')
    expect(await finish(holdfast.forgetResult('key').then(() => copiesOf('secret')))).toBe(0)
  })

  it('is removed by a second forgetResult if the first one failed', async () => {
    const holdfast = open({ ...server.client(), compact: async () => {} })
    await holdfast.once('key', () => 'secret')
    for (let attempt = 0; attempt < 2; attempt++) {
      await expect(finish(holdfast.forgetResult('key'))).rejects.toThrow(/has not been compacted/)
    }
    expect(
      await finish(
        open()
          .forgetResult('key')
          .then(() => copiesOf('secret')),
      ),
    ).toBe(0)
  })
})

it.each(['client', 'fullClient'] as const)(
  'compacts the log of a %s after a burst',
  async (kind) => {
    const pool = open(server[kind]()).semaphore('pool', { capacity: 300 })
    await finish(Promise.all(times(300, () => pool.run(() => {}))))
    expect(JSON.stringify(server.rows.get('pool')).length).toBeLessThan(32_768)
  },
)

it('keeps the most recent views that fit into its memory', () => {
  const value = 'x'.repeat(MAX_CACHED_CHARACTERS / 100)
  const records = { job: { value, sequence: 1, expiresAt: 1 } }
  const empty = JSON.parse(new ReplayedLock('', undefined).snapshot())
  const view = toView('', {
    snapshot: JSON.stringify({ after: '', ...empty, records }),
    entries: [],
  })
  const cache = new ViewCache()
  for (let n = 0; n < 1000; n++) for (const name of [`${n}`, '0']) cache.set(name, view)
  expect(times(1000, Number).filter((n) => cache.get(`${n}`))).toEqual([
    0,
    ...times(99, (n) => 901 + n),
  ])
})

it('lists with one query for 1,000 names, and reads their logs 100 at a time', async () => {
  const store = server.client()
  const engine = createEngine(store, { clock })
  onTestFinished(() => engine.close())
  const names = times(1050, (n) => `lock ${String(n).padStart(4, '0')}`)
  await Promise.all(names.map((name) => engine.acquire({ ...queueEntry(name), wait: false })))
  const [queries, reads] = [vi.spyOn(store, 'names'), vi.spyOn(store, 'read')]
  const first = await engine.list({ prefix: '', limit: 10_000 })
  const second = await engine.list({ prefix: '', limit: 10_000, cursor: first.cursor! })
  expect([...first.names, ...second.names]).toEqual(names)
  expect(second.cursor).toBeUndefined()
  expect(queries).toHaveBeenCalledTimes(2)
  expect(reads.mock.calls.map(([read]) => read.length)).toEqual([...times(10, () => 100), 50])
})

it('warns once about a capacity that the queue cannot reach', async () => {
  const emit = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  onTestFinished(() => emit.mockRestore())
  const holdfast = open(server.client())
  await holdfast.engine.acquire({
    ...queueEntry(NOTICE_LOCK, { shape: noticeLocks(holdfast.engine).shape }),
    wait: false,
  })
  await holdfast.semaphore('weighted', { capacity: 1e6 }).acquire({ permits: 1000 })
  for (const capacity of [2000, 2001, 2002])
    await holdfast.semaphore(`pool ${capacity}`, { capacity }).acquire()
  expect(emit.mock.calls).toEqual([
    [
      expect.stringMatching(/"pool 2001".*more than 2000/),
      { type: 'HoldfastWarning', code: 'capacity-above-limit' },
    ],
  ])
})
