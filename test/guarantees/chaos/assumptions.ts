import type { Breach, History, Injection } from './history.ts'
import { hasRelease, intersects, isImpaired, isRelease } from './queries.ts'
import type { Check, Violation } from './violation.ts'

const MAX_PAUSE_MS = 60_000

/** What can go wrong if the engine forgets a stored result, job history or a release. */
const OUTCOMES: readonly Check[] = ['repeat', 'omission', 'stale report', 'control', 'order']
/** What can go wrong if it forgets a lease. */
const EXCLUSION: readonly Check[] = ['overlap', 'revoked']

/**
 * The assumptions of docs/guarantees.md, by their names there, and which violations a breach of
 * each can cause. Nothing else excuses a violation.
 */
const ASSUMPTIONS = {
  'Steady server clock': (violation, history) => {
    if (violation.check === 'token') return hasDataLoss(violation, history)
    // SQLite measures leases on the monotonic clock.
    if (EXCLUSION.includes(violation.check)) return history.plan.topology !== 'sqlite'
    return [...OUTCOMES, 'false report'].includes(violation.check)
  },
  'No unprotected data loss': ({ check }) => [...EXCLUSION, ...OUTCOMES].includes(check),
  'One primary': ({ check }) => [...EXCLUSION, ...OUTCOMES, 'notice', 'token'].includes(check),
  'Timely reclaim': (violation, history, { from }) => {
    const { victim, to, ttlMs = 0 } = violation
    const pauseMs = Math.min(Math.max(10_000, ttlMs), MAX_PAUSE_MS)
    if (victim === undefined || !outlasts(violation, pauseMs)) return false
    const { call, process } = victim.operation
    // The CLI exits with its command.
    if (call === 'cli') return true
    // A forward step of its clock makes a process forget its minimum holds, whenever it occurs.
    const isStep = (each: Injection): boolean =>
      each.fault === 'process-clock-step' && each.process === process && intersects(each, violation)
    const hasForgotten = violation.check === 'repeat' && history.injections.some(isStep)
    return hasForgotten || isImpaired(history, process, { from, to })
  },
  'No migration during a pause': (violation, history, { from, to }) =>
    EXCLUSION.includes(violation.check) && hasDataLoss({ from: from - MAX_PAUSE_MS, to }, history),
  'Durable records': ({ check, victim }) => OUTCOMES.includes(check) && victim === undefined,
  'Replicated long leases': (violation) => outlasts(violation, 10_000),
  'No forced release': ({ check }) => [...EXCLUSION, ...OUTCOMES].includes(check),
} satisfies Record<string, (violation: Violation, history: History, breach: Breach) => boolean>

export type AssumptionName = keyof typeof ASSUMPTIONS

const CURRENT_VERSION = 'Current version'

export const ASSUMPTION_NAMES: readonly string[] = [...Object.keys(ASSUMPTIONS), CURRENT_VERSION]

/** The name of the broken assumption that explains the violation, if there is one. */
export function excuseFor(violation: Violation, history: History): string | undefined {
  const breach = history.breaches.find(
    (each) =>
      intersects(each, violation) &&
      (each.lock ?? violation.lock) === violation.lock &&
      ASSUMPTIONS[each.assumption](violation, history, each),
  )
  return breach?.assumption ?? (isFaultOfRelease(violation, history) ? CURRENT_VERSION : undefined)
}

/** Whether the violation is the loss of a lease longer than this, or of a minimum hold. */
function outlasts({ check, victim }: Violation, ms: number): boolean {
  return (
    victim !== undefined && (check === 'repeat' || (EXCLUSION.includes(check) && victim.ttlMs > ms))
  )
}

export function hasDataLoss(span: Pick<Violation, 'from' | 'to'>, { breaches }: History): boolean {
  const losses: readonly AssumptionName[] = ['No unprotected data loss', 'Durable records']
  return breaches.some((each) => losses.includes(each.assumption) && intersects(each, span))
}

/** Versions must exclude each other, but the earlier one keeps its faults in recovery and jobs. */
function isFaultOfRelease(violation: Violation, history: History): boolean {
  const { check, process } = violation
  if (OUTCOMES.includes(check)) return hasRelease(history, violation)
  if ([...EXCLUSION, 'token', 'total'].includes(check)) {
    const failures = history.injections.filter((each) => each.isServerEvent && !each.isRoutine)
    return hasRelease(history, violation) && failures.some((each) => intersects(each, violation))
  }
  // On PostgreSQL, it causes these two errors in the server's log.
  if (process === undefined)
    return /deadlock|SET TRANSACTION/.test(violation.message) && hasRelease(history, violation)
  return isRelease(history, process)
}
