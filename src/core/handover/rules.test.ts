import { describe, expect, it } from 'vitest'
import type { QueueEntry } from '../contract/engine.ts'
import { PaceMeter } from './pace-meter.ts'
import { type CallTerms, isBehind, mayReceive, type Pace, termsOfTurn } from './rules.ts'

const PACE: Pace = { releaseMs: 5, handoffMs: 5, holdMs: 10, canPass: true }
const ENTRY = { ttlMs: 30_000, grantTtlMs: 10_000, lockDelayMs: 0 } as QueueEntry
const FIRST: CallTerms = {
  entry: ENTRY,
  about: '{}',
  startedAt: 1000,
  queuedAt: 1000,
  handover: 'auto',
}
const LIMITS = { passes: 5, withinMs: 50 }

describe('isBehind', () => {
  it.each<[string, Partial<Pace>, number, boolean]>([
    ['eight waiters at 5 ms', {}, 8, true],
    ['seven waiters on a distant server', { releaseMs: 50, handoffMs: 50 }, 7, false],
    ['133 waiters on a nearby server', { releaseMs: 0.3, handoffMs: 0.3, holdMs: 1 }, 133, false],
    ['134 waiters on a nearby server', { releaseMs: 0.3, handoffMs: 0.3, holdMs: 1 }, 134, true],
    ['holds just under four handoffs', { holdMs: 19 }, 8, true],
    ['holds of four handoffs', { holdMs: 20 }, 100, false],
    ['the same holds if waiters poll', { holdMs: 20, handoffMs: 10 }, 8, true],
    ['holds of half the longest turn', { releaseMs: 100, handoffMs: 100, holdMs: 250 }, 8, false],
    ['leases that need their own entry', { canPass: false }, 100, false],
    ['no measured release', { releaseMs: 0, handoffMs: 0, holdMs: 0 }, 100, false],
  ])('%s', (_, pace, waiters, expected) => {
    expect(isBehind({ ...PACE, ...pace }, waiters)).toBe(expected)
  })
})

describe('termsOfTurn', () => {
  it.each<[string, Partial<CallTerms>, Partial<Pace>, number, object | undefined]>([
    ['lasts for 20 round trips', {}, {}, 1200, { lengthMs: 100, tokens: 200, isConfirmed: true }],
    ['lasts for at most 500 ms', {}, { releaseMs: 80 }, 1200, { lengthMs: 500 }],
    ['serves the calls that are waiting', {}, {}, 1200, { lastCallAt: 1200 }],
    ['serves calls within a second of its first', {}, {}, 4000, { lastCallAt: 2000 }],
    ['counts that from an inherited position', { queuedAt: 400 }, {}, 4000, { lastCallAt: 1400 }],
    ['is none for long holds', {}, { holdMs: 20 }, 1200, undefined],
    ['is none for a call that cannot pass', { handover: undefined }, {}, 1200, undefined],
    [
      'has only the limits of the option, if that is set',
      { handover: LIMITS },
      { holdMs: 900, canPass: false },
      4000,
      { lengthMs: 50, tokens: 5, lastCallAt: Number.POSITIVE_INFINITY, isConfirmed: false },
    ],
  ])('%s', (_, first, pace, now, expected) => {
    const terms = termsOfTurn({ ...FIRST, ...first }, { ...PACE, ...pace }, now)
    expect(terms).toEqual(expected && expect.objectContaining(expected))
  })
})

describe('mayReceive', () => {
  it.each<[string, Partial<CallTerms>, boolean]>([
    ['a call that was waiting at the grant', { startedAt: 1200 }, true],
    ['a later call', { startedAt: 1201 }, false],
    ['other owner info', { about: '{"label":"a"}' }, false],
    ['another TTL', { entry: { ...ENTRY, ttlMs: 20_000 } }, false],
    ['another TTL of the grant', { entry: { ...ENTRY, grantTtlMs: 30_000 } }, false],
    ['a lock delay', { entry: { ...ENTRY, lockDelayMs: 1 } }, false],
    ['a call that goes through the engine', { handover: undefined }, false],
    ['handover: true', { handover: LIMITS }, false],
  ])('%s, by default', (_, call, expected) => {
    expect(mayReceive({ ...FIRST, ...call }, termsOfTurn(FIRST, PACE, 1200)!)).toBe(expected)
  })

  it.each<[string, Partial<CallTerms>, boolean]>([
    ['a later call with equal limits', { startedAt: 9000, handover: { ...LIMITS } }, true],
    ['other passes', { handover: { ...LIMITS, passes: 6 } }, false],
    ['another withinMs', { handover: { ...LIMITS, withinMs: 51 } }, false],
    ['a call that expects a confirmation', { handover: 'auto' }, false],
  ])('%s, with the option', (_, call, expected) => {
    const terms = termsOfTurn({ ...FIRST, handover: LIMITS }, PACE, 1200)!
    expect(mayReceive({ ...FIRST, ...call }, terms)).toBe(expected)
  })
})

describe('PaceMeter', () => {
  type Sample = [holdMs: number, releaseMs: number, about?: string]

  it.each<[string, Sample[], Partial<Pace>]>([
    ['trusts no single release', [[8, 90, 'a']], { releaseMs: 0, holdMs: 8, canPass: false }],
    [
      'ignores one pause',
      [
        [8, 5],
        [8, 6],
        [8, 900],
      ],
      { releaseMs: 6, handoffMs: 6 },
    ],
    [
      'follows a lasting change',
      [
        [8, 5],
        [8, 5],
        [8, 50],
        [8, 50],
      ],
      { releaseMs: 50 },
    ],
    [
      'ignores one slow hold',
      [
        [8, 5],
        [7000, 5],
      ],
      { holdMs: 8 },
    ],
    [
      'averages lasting holds',
      [
        [8, 5],
        [48, 5],
        [48, 5],
      ],
      { holdMs: 18 },
    ],
    [
      'passes among equal owners',
      [
        [8, 5, 'a'],
        [8, 5],
        [8, 5, 'a'],
      ],
      { canPass: true },
    ],
    [
      'does not pass among labels',
      [
        [8, 5, 'a'],
        [8, 5, 'b'],
      ],
      { canPass: false },
    ],
    [
      'does not pass a guarded lease',
      [
        [8, 5, 'a'],
        [8, 5, 'a'],
        [8, 5],
      ],
      { canPass: false },
    ],
  ])('%s', (_, samples, expected) => {
    const meter = new PaceMeter(true)
    for (const [holdMs, releaseMs, about] of samples) meter.add(holdMs, releaseMs, about, 0)
    expect(meter).toMatchObject(expected)
  })

  it('counts a second round trip if waiters poll', () => {
    const meter = new PaceMeter(false)
    for (const now of [0, 1]) meter.add(8, 5, 'a', now)
    expect(meter.handoffMs).toBe(10)
  })
})
