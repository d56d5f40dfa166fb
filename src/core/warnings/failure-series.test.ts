import { describe, expect, it, vi } from 'vitest'
import { rig, watch } from '../../../test/support/simulation/rig.ts'
import { createHoldfast, type Holdfast } from '../../index.ts'
import { runTick, schedule } from '../../schedule/index.ts'
import { seededRandom } from '../../testing/time/simulated-clock.ts'
import { EngineError, type EngineFailure, ReplicaError } from '../contract/errors.ts'
import type { Finding } from '../contract/finding.ts'
import { FailureSeries } from './failure-series.ts'

const TEXT = 'the quota is used up'
const DETAILS = { engine: 'test', operation: 'call', outcome: 'none', transient: true } as const
const failure = (details?: Partial<EngineFailure>) =>
  new EngineError({ ...DETAILS, problem: TEXT, ...details })
const never = () => new Promise<never>(() => {})
const throughOutages = true

/** `run` lets time pass while the given engine methods fail. */
function setUp(methods: string, requestTimeoutMs?: number) {
  const { clock, process } = rig()
  const { engine } = process()
  let error: Error | undefined
  for (const method of methods.split(' ')) {
    const target = method in engine ? engine : engine.records!
    const original = Reflect.get(target, method) as (...args: unknown[]) => unknown
    Reflect.set(target, method, (...args: unknown[]) =>
      error ? Promise.reject(error) : original(...args),
    )
  }
  const holdfast = createHoldfast({ engine, clock, requestTimeoutMs, random: seededRandom(2) })
  const log: string[] = []
  Object.assign(holdfast.runtime, {
    emitWarning: ({ code, seen }: Finding) => log.push(`${code}: ${seen}`),
  })
  const run = (ms: number, failing?: Error, start?: () => unknown) => {
    error = failing
    watch(Promise.resolve(start?.()))
    return clock.advance(ms)
  }
  return { holdfast, other: process().holdfast, log, run }
}

const LASTING = expect.stringMatching(new RegExp(`^lasting-failure: .*"k.*${TEXT}`))

const CALLS = {
  lead: (h) =>
    h
      .election('k')
      .lead(({ signal }) => new Promise((end) => signal.addEventListener('abort', end))),
  'lead with work that throws': (h) =>
    h.election('k').lead(async ({ signal }) => {
      await new Promise((end) => signal.addEventListener('abort', end))
      signal.throwIfAborted()
    }),
  observe: async (h) => {
    for await (const _ of h.election('k').observe());
  },
  acquire: (h) => h.mutex('k').acquire({ throughOutages }),
  handover: (h) => h.mutex('k', { handover: true }).run(never, { throughOutages }),
  all: (h) => h.all(['k1', 'k2']).acquire({ throughOutages }),
  owned: (h) => h.mutex('k').ownedBy('me').acquire({ ttlMs: 5000, throughOutages }),
  once: (h) => h.once('k', () => 1, { throughOutages }),
  'once with a long lease': (h) => h.once('k', () => 1, { ttlMs: 600_000 }),
  'run with a long lease': (h) => h.mutex('k', { ttlMs: 600_000 }).run(() => 1),
  'a long lease': (h) => h.mutex('k', { ttlMs: 90_000 }).acquire(),
  onWaiter: (h) => h.mutex('k').run(never, { onWaiter() {} }),
  runTick: (h) => runTick(h, 'k', { everyMs: 600_000, timeoutMs: 600_000 }, () => 1),
} satisfies Record<string, (holdfast: Holdfast) => unknown>

describe.each<[keyof typeof CALLS, string]>([
  ['lead', 'acquire'],
  ['lead', 'renew'],
  ['lead with work that throws', 'renew'],
  ['observe', 'inspect'],
  ['acquire', 'acquire'],
  ['handover', 'acquire'],
  ['all', 'acquire'],
  ['owned', 'acquire'],
  ['owned', 'renew'],
  ['once', 'read'],
  ['once', 'acquire'],
  ['once', 'write'],
  ['once with a long lease', 'write'],
  ['run with a long lease', 'release'],
  ['a long lease', 'renew'],
  ['onWaiter', 'inspect'],
  ['runTick', 'read'],
  ['runTick', 'acquire'],
  ['runTick', 'write'],
])('%s while every %s fails', (call, method) => {
  it("warns once, with the server's text", async () => {
    const { holdfast, log, run } = setUp(method)
    await run(29_000, failure(), () => CALLS[call](holdfast))
    expect(log).toEqual([])
    await run(36_000, failure())
    const isUnstored = call === 'once' && method === 'write'
    const expected = isUnstored ? [LASTING, expect.stringMatching(/^result-at-risk/)] : [LASTING]
    expect(log).toEqual(expected)
    await run(60_000, failure())
    expect(log).toEqual(expected)
  })
})

it.each([
  ['lead', 'acquire renew'],
  ['observe', 'inspect'],
  ['onWaiter', 'inspect'],
] as const)('ends the series of %s at a success', async (call, methods) => {
  const { holdfast, log, run } = setUp(methods)
  await run(1000, undefined, () => CALLS[call](holdfast))
  for (const [outageMs, warnings] of [
    [25_000, 0],
    [25_000, 0],
    [25_000, 0],
    [50_000, 1],
    [50_000, 2],
  ] as const) {
    await run(outageMs, failure())
    await run(6000)
    expect(log).toHaveLength(warnings)
  }
})

it("emits one event instead of the warning, and keeps the candidate's position", async () => {
  const { holdfast, other, log, run } = setUp('acquire renew')
  const listener = vi.fn()
  holdfast.on('error', listener)
  const leader = await other.election('k').campaign()
  await run(100, undefined, () => holdfast.election('k').lead(never, { note: 'first' }))
  await run(100, undefined, () => other.election('k').lead(never, { note: 'second' }))
  await run(25_000, failure())
  await run(2000)
  await run(25_000, failure())
  expect(listener).not.toHaveBeenCalled()
  await run(60_000, failure())
  await run(2000)
  await run(100, undefined, () => leader.resign())
  expect([listener.mock.calls, log]).toEqual([[[{ name: 'k', error: failure() }]], []])
  expect(await other.election('k').leader()).toMatchObject({ note: 'first' })
})

it('does not join two lost terms that a long wait separates', async () => {
  const { holdfast, other, log, run } = setUp('renew')
  const lost = vi.fn()
  holdfast.on('lost', lost)
  await run(100, undefined, () => CALLS.lead(holdfast))
  const rival = other.election('k').campaign()
  await run(12_000, failure())
  await run(60_000)
  await run(12_000, failure(), async () => await (await rival).resign())
  expect([lost.mock.calls.length, log]).toEqual([2, []])
})

it('ends the series of renewals at a success', async () => {
  const { holdfast, log, run } = setUp('renew')
  await run(50_000, failure(), () => CALLS['a long lease'](holdfast))
  await run(5000)
  await run(45_000, failure())
  expect(log).toEqual([])
})

it("counts the retries within an observer's first poll", async () => {
  const { holdfast, log, run } = setUp('inspect', 35_000)
  await run(36_000, failure(), () => CALLS.observe(holdfast))
  expect(log).toEqual([LASTING])
})

it('reports campaigns that keep being rejected', async () => {
  const { holdfast, log, run } = setUp('acquire')
  const error = new ReplicaError({ ...DETAILS, lock: 'k', min: 1, confirmed: 0, timeoutMs: 1 })
  await run(35_000, error, () => CALLS.lead(holdfast))
  expect(log).toEqual([expect.stringContaining(error.message)])
})

it.each(['read', 'acquire', 'write'])(
  'logs a lasting failure of %s in a schedule that has logged a short one',
  async (method) => {
    const { holdfast, log, run } = setUp(method)
    await run(10_000, failure(), () => schedule(holdfast, 'k', { everyMs: 100_000 }, () => 1))
    await run(10_000)
    await run(200_000, failure())
    expect(log).toEqual([expect.stringMatching(/^job-failed/), LASTING])
  },
)

it('calls onError again only if the error that lasts differs from the first', async () => {
  const { holdfast, log, run } = setUp('read')
  const onError = vi.fn()
  const reset = failure({ problem: 'connection reset' })
  await run(60_000, reset, () => schedule(holdfast, 'k', { everyMs: 1000, onError }, () => 1))
  await run(60_000, failure())
  expect([onError.mock.calls.map(([error]) => error), log]).toEqual([[reset, failure()], []])
})

it('logs one warning for thousands of overlapping series, and the next after an hour', async () => {
  const { holdfast, log, run } = setUp('read')
  const all: FailureSeries[] = []
  for (let step = 0; step < 50; step++) {
    for (let i = 0; i < 50; i++) all.push(new FailureSeries(holdfast.runtime, 'Acquiring'))
    for (const [i, series] of all.entries()) series.add(`k${i}`, `redis://me:secret@host: ${TEXT}`)
    await run(100_000)
  }
  expect(log).toEqual([LASTING, LASTING])
  expect(log.join()).not.toContain('secret')
})

it.each([
  ['a day', 86_400_000],
  ['five minutes', 300_000],
])('logs the same failure of lead again %s later', async (_, healthyMs) => {
  const { holdfast, log, run } = setUp('acquire renew')
  const emitted = vi.spyOn(holdfast.runtime, 'emitWarning')
  const error = new Error(TEXT)
  const lead = () => holdfast.election('k', { ttlMs: 60_000 }).lead(never)
  await run(600_000, error, lead)
  expect(log).toEqual([expect.stringMatching(/^election-failed: lead/)])
  await run(healthyMs)
  expect(await holdfast.election('k').leader()).not.toBeNull()
  emitted.mockClear()
  await run(9_000_000, error)
  expect(emitted.mock.calls.filter(([{ seen }]) => seen.startsWith('lead()'))).toHaveLength(3)
})
