import { describe, expect, it } from 'vitest'
import type { QueueEntry, RecordKind } from '../../core/contract/engine.ts'
import { encodeRequest, type Operation } from './operations.ts'
import type { Moment } from './pause.ts'
import { ReplayedLock } from './replayed-lock.ts'
import type { LogEntry } from './store.ts'

const SEMAPHORE = { shape: { kind: 'semaphore', capacity: 2 } } as const

const entry = (identity: string, details: Partial<QueueEntry> = {}): QueueEntry => ({
  name: 'lock',
  shape: { kind: 'mutex', capacity: 1 },
  permits: 1,
  identity,
  ttlMs: 100,
  waitTtlMs: 1000,
  grantTtlMs: 100,
  minHoldMs: 0,
  lockDelayMs: 0,
  about: '',
  ...details,
})

const acquire = (...args: Parameters<typeof entry>) =>
  ({ type: 'acquire', entry: entry(...args), wait: true }) as const
const release = (identity: string): Operation => ({ type: 'release', entry: entry(identity) })
const write = (identity: string, kind: RecordKind, value = 'value', sequence = 1): Operation => ({
  type: 'write',
  identity,
  record: { kind, value, keepMs: 500, sequence },
})

const at = (ms: number, more: Partial<Moment> = {}): Moment => ({ timeUs: ms * 1000, ...more })

function logged(moment: Moment, operations: Operation[], notAfterMs = 1e9): LogEntry {
  return { ...moment, request: encodeRequest({ id: `${moment.timeUs}`, notAfterMs, operations }) }
}

/** The last entry is the caller's own. */
const replay = (...entries: LogEntry[]) =>
  new ReplayedLock('lock', { snapshot: null, entries }, entries.at(-1)?.request)

describe('a request', () => {
  it('takes effect until its deadline, and not afterwards', () => {
    expect(replay(logged(at(10), [acquire('a')], 10)).results).toMatchObject([{ state: 'held' }])
    const late = replay(logged(at(11), [acquire('a')], 10))
    expect([late.results, late.isInUse(at(11))]).toEqual(['late', false])
  })

  it('gets its own results, not those of a later request', () => {
    const entries = [logged(at(1), [acquire('a')]), logged(at(2), [acquire('b')])]
    const lock = new ReplayedLock('lock', { snapshot: null, entries }, entries[0]?.request)
    expect(lock.results).toMatchObject([{ state: 'held' }])
  })

  it('returns a waiter to the position of its ticket', () => {
    const { results } = replay(
      logged(at(5), [acquire('a'), acquire('b')]),
      logged(at(6), [{ ...acquire('c'), ticket: 1 }]),
    )
    expect(results).toMatchObject([{ state: 'waiting', ahead: 0, ticket: 1 }])
  })

  it('can change the kind of a lock once its holder has expired, with a larger fencing token', () => {
    const first = logged(at(1), [acquire('a', { fence: 1e9 })])
    const change = (ms: number) => replay(first, logged(at(ms), [acquire('b', SEMAPHORE)])).results
    expect(change(100)).toEqual([{ state: 'mismatch', shape: entry('a').shape }])
    expect(change(101)).toMatchObject([{ state: 'held', fence: 1e9 + 1 }])
  })
})

describe('a lease', () => {
  const held = logged(at(1000), [acquire('a')])

  it('ends with its TTL, without a further entry', () => {
    const lock = replay(held)
    const stateAt = (ms: number) => [lock.isHolder('a', at(ms)), lock.isInUse(at(ms))]
    expect([stateAt(1099), stateAt(1100)]).toEqual([
      [true, true],
      [false, false],
    ])
    expect(lock.statusOf(entry('a'), at(1060))).toMatchObject({ state: 'held', ttlMs: 40 })
    expect(lock.inspect(at(1060))?.holders).toMatchObject([{ ttlMs: 40, heldMs: 60 }])
  })

  it('is checked for its lease and its guard separately', () => {
    const check = (moment: Moment) =>
      replay(held, logged(moment, [{ type: 'checkGuard', identity: 'a' }])).results
    expect([
      check(at(1050, { guarded: ['a'] })),
      check(at(1050, { guarded: ['b'] })),
      check(at(1050)),
      check(at(1100, { guarded: ['a'] })),
    ]).toEqual([
      [{ isHeld: true, isGuarded: true }],
      [{ isHeld: true, isGuarded: false }],
      [{ isHeld: true, isGuarded: false }],
      [{ isHeld: false, isGuarded: true }],
    ])
  })

  it.each([
    ['a', 'waiting'],
    ['other', 'held'],
  ])('that has expired, with an open guard of %s, leaves the next caller %s', (identity, state) => {
    const { results } = replay(held, logged(at(2000, { guarded: [identity] }), [acquire('b')]))
    expect(results).toMatchObject([{ state }])
  })

  it('is granted to a waiter by an inspection in the log, but not by a read', () => {
    const waiting = logged(at(1001), [acquire('b')])
    expect(replay(held, waiting).inspect(at(1100))).toMatchObject({ holders: [], waiting: 1 })
    expect(replay(held, waiting, logged(at(1100), [{ type: 'inspect' }])).results).toMatchObject([
      { holders: [{ identity: 'b' }], waiting: 0 },
    ])
  })

  it('is a due change once it has expired', () => {
    const lock = replay(held)
    expect([lock.hasDueChange(at(1099)), lock.hasDueChange(at(1100))]).toEqual([false, true])
  })
})

describe('a recovery pause', () => {
  const recovering = (ms: number) => at(ms, { recoveringSinceUs: 0 })
  const recovery = { scope: 'server' }

  it('delays a grant, which is a due change when the pause ends', () => {
    const lock = replay(logged(recovering(1), [acquire('a', { waitTtlMs: 1e9 })]))
    expect(lock.results).toMatchObject([{ state: 'waiting', recovery }])
    expect(lock.inspect(recovering(2))).toMatchObject({ waiting: 1, recovery })
    expect([2, 1e6].map((ms) => lock.hasDueChange(recovering(ms)))).toEqual([false, true])
  })

  it('is shown for a lock that is not in use', () => {
    const lock = new ReplayedLock('lock', undefined)
    expect(lock.inspect(at(1))).toBeNull()
    const unused = { name: 'lock', holders: [], waiters: [], waiting: 0 }
    expect(lock.inspect(recovering(1))).toMatchObject({ ...unused, recovery })
  })

  it('is not reported to a holder that renews', () => {
    const { results } = replay(
      logged(at(1), [acquire('a')]),
      logged(recovering(2), [{ type: 'renew', entry: entry('a') }]),
    )
    expect(results).toEqual([{ state: 'held', fence: 1000, lastFence: 1000, ttlMs: 100 }])
  })
})

describe('a record', () => {
  it('is written only by the holder of a mutex', () => {
    const resultOf = (claim: Operation, ms: number) =>
      replay(logged(at(0), [claim]), logged(at(ms), [write('a', 'job')])).results
    expect([
      resultOf(acquire('a'), 99),
      resultOf(acquire('a'), 100),
      resultOf(acquire('b'), 1),
      resultOf(acquire('a', SEMAPHORE), 1),
    ]).toEqual([[true], [false], [false], [false]])
  })

  it('confirms a repeated write after the lease has ended, and keeps the later value', () => {
    const lock = replay(
      logged(at(0), [acquire('a'), write('a', 'job', 'second', 2), release('a')]),
      logged(at(1), [
        ...[1, 2, 3].map((sequence) => write('a', 'job', 'other', sequence)),
        write('b', 'job'),
      ]),
    )
    expect(lock.results).toEqual([true, true, false, false])
    expect(lock.record('job', at(1))?.value).toBe('second')
  })

  it.each(['job', 'result'] as const)('of a %s leaves the snapshot after it expires', (kind) => {
    const written = logged(at(1000), [acquire('a'), write('a', kind, 'secret')])
    const after = (ms: number) => replay(written, logged(at(ms), [release('a')]))
    expect(replay(written).record(kind, at(1500))).toBeUndefined()
    expect(after(1499).snapshot()).toContain('secret')
    expect(after(1500).snapshot()).not.toContain('secret')
    expect([after(1499).hasDroppedResult, after(1500).hasDroppedResult]).toEqual([
      false,
      kind === 'result',
    ])
  })

  it('finishes the lock only if it is a result, and the lock is free', () => {
    const isFinished = (...rest: Operation[]) =>
      replay(logged(at(0), [acquire('a'), ...rest])).isFinished
    expect([
      isFinished(write('a', 'result'), release('a')),
      isFinished(write('a', 'result')),
      isFinished(write('a', 'job'), release('a')),
    ]).toEqual([true, false, false])
  })

  it('is listed with its log entry, even if it was late or refused', () => {
    const late = logged(at(2), [acquire('a'), write('a', 'job')], 1)
    const refused = logged(at(3), [write('b', 'job')])
    expect(replay(logged(at(1), [acquire('a')]), late, refused).writes).toEqual([late, refused])
  })
})

describe('a snapshot', () => {
  const text = 'x'.repeat(10_000)
  const first = logged(at(0), [
    acquire('a', { about: text }),
    acquire('b', { about: text }),
    write('a', 'job', text),
    write('a', 'result', text),
  ])

  it('continues like a full replay, as does a base, which stays unchanged', () => {
    const base = replay(first)
    const snapshot = base.snapshot()
    const next = logged(at(1), [release('a'), write('b', 'job')])
    const continued = [
      new ReplayedLock('lock', { snapshot, entries: [next] }),
      new ReplayedLock('lock', { snapshot: null, entries: [next] }, undefined, base),
    ]
    for (const lock of continued) expect(lock.snapshot()).toBe(replay(first, next).snapshot())
    expect(base.snapshot()).toBe(snapshot)
  })

  it('has about the estimated size', () => {
    const lock = replay(first)
    expect(lock.size / lock.snapshot().length).toBeCloseTo(1, 1)
  })
})

describe('a damaged log', () => {
  const held = logged(at(1), [acquire('a')])

  it('is refused if the time of an entry is not a number', () => {
    const damaged = { ...logged(at(2), [acquire('b')]), timeUs: Number.NaN }
    expect(() => replay(held, damaged)).toThrow('The log is damaged.')
  })

  it("is refused if the snapshot's last fencing token is not a number", () => {
    const restore = (snapshot: string) => new ReplayedLock('lock', { snapshot, entries: [] })
    const intact = replay(held).snapshot()
    expect(restore(intact).isHolder('a', at(2))).toBe(true)
    const damaged = JSON.stringify({ ...JSON.parse(intact), lastFence: null })
    expect(() => restore(damaged)).toThrow('The log is damaged.')
  })
})
