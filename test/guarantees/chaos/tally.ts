import { groupBy, isDisturbed, spanOf } from './queries.ts'
import type { Result } from './run.ts'
import type { Check } from './violation.ts'

/** What the summary needs of a run. It is JSON, so that several invocations can share a file. */
export interface Tally {
  readonly topology: string
  readonly seed: number
  readonly durationMs: number
  /** Whether a process of the earlier release was granted a lease. */
  readonly hasRelease: boolean
  readonly faults: number
  readonly operations: number
  readonly leases: number
  readonly ended: number
  /** The ended calls that a fault or stall could affect, and whose failure would be exempt. */
  readonly disturbed: number
  readonly exempt: number
  readonly excused: readonly { assumption: string; check: Check; count: number }[]
  readonly violations: number
  /** The wait for progress after each round. */
  readonly recoveriesMs: readonly number[]
}

export function tally({ history, durationMs, exempt, excused, violations }: Result): Tally {
  const { plan, processes, operations, leases, injections, recoveries } = history
  const ended = operations.filter(({ endedAt }) => endedAt !== undefined)
  const holders = new Set(leases.map(({ operation }) => operation.process))
  const kinds = groupBy(excused, ({ assumption, check }) => `${assumption} ${check}`)
  return {
    topology: plan.topology,
    seed: plan.seed,
    durationMs,
    hasRelease: processes.some(
      ({ id, deployment }) => deployment.version !== 'current' && holders.has(id),
    ),
    faults: injections.filter(({ error }) => error === undefined).length,
    operations: operations.length,
    leases: leases.length,
    ended: ended.length,
    disturbed: ended.filter((each) => isDisturbed(history, spanOf(each), each)).length,
    exempt: exempt.length,
    excused: [...kinds.values()].map((same) => {
      const { assumption, check } = same[0]!
      return { assumption, check, count: same.length }
    }),
    violations: violations.length,
    recoveriesMs: recoveries.slice(1).map(({ from, to }) => to - from),
  }
}
