import { clients, type Work } from './crew.ts'
import type { GroundSpec } from './ground.ts'
import type { GroupChange, Scenario } from './scenario.ts'
import { scenario, work } from './scenarios.ts'

/** Each kind of lock; a read-write lock has room for more readers than there are. */
const kinds: readonly Partial<Work>[] = [
  { kind: 'mutex' },
  { kind: 'semaphore', capacity: 3 },
  { kind: 'read-write', capacity: 1000 },
  { kind: 'election' },
  { kind: 'all' },
]

export interface SwitchOptions {
  /** What busy processes call besides, in all. */
  readonly callsPerSecond: number
  /** Which client and which kind of lock come first, so that runs differ in who meets whom. */
  readonly shift?: number
  readonly more?: Partial<Scenario>
}

/**
 * Every kind of lock is handed on all the time between processes of different clients. Other
 * processes do nothing but hold one, or wait for it, for longer than a lease lasts by itself; and
 * some of these are busy with other calls.
 */
export function switchScenario(
  name: string,
  on: GroundSpec['on'],
  faults: readonly string[],
  { callsPerSecond, shift = 0, more = {} }: SwitchOptions,
): Scenario {
  const { ttlMs = 10_000 } = more
  const turned = <T>(all: readonly T[]): T[] => all.map((_, at) => all[(at + shift) % all.length]!)
  const still = { holdMs: [ttlMs / 2, 2 * ttlMs], waitMs: 20 * ttlMs, lookMs: 50 } as const
  const [first, second] = turned(kinds)
  const each: readonly GroupChange[] = [
    ...kinds.map((kind) => ({ work: { ...kind, longShare: 0 } })),
    { still: true, processes: 3, work: { ...first, ...still } },
    { still: true, processes: 2, work: { ...second, ...still, callsPerSecond } },
  ]
  return scenario(name, on, faults, {
    ttlMs,
    patient: true,
    // No lease has to end before the next turn.
    recoveryMs: 1000,
    // Some come when everybody has got over the one before, some do not.
    gapMs: 1200,
    groups: each.length,
    processes: 2,
    clients: turned(clients),
    together: true,
    work: { ...work, longShare: 0 },
    each,
    ...more,
  })
}
