import { isPaused } from '../../core/jobs/controls.ts'
import { hasFailed, type JobRun, type SkipReason } from '../../core/jobs/history.ts'
import { awaitsTickRetry, lastAttempt, stopTimeOf } from '../../core/jobs/owed.ts'
import { isCoveredByOncePer, type Plan } from '../planning/plan.ts'

/**
 * Why `runTick` did not run the job.
 * - `already-ran`: another call has claimed the tick. That run may be in progress, or have failed.
 *   A later success also counts.
 * - `overlap`: another run was in progress. If the tick waits behind it, that process runs it next.
 * - `paused`, `late`: the tick was skipped because of `pauseJob` or `startDeadlineMs`.
 * - `retry-pending`: the tick waits for a retry that `schedule` has left.
 * - `locked`: something other than a run of this job held its mutex until `timeoutMs`.
 * - `not-due`: the timing has had no tick since it came into force.
 */
export type TickSkipReason =
  'already-ran' | 'overlap' | 'paused' | 'late' | 'retry-pending' | 'locked' | 'not-due'

const REASONS: Record<SkipReason, TickSkipReason> = {
  // A later run has superseded the tick.
  missed: 'already-ran',
  'once-per': 'already-ran',
  changed: 'not-due',
  overlap: 'overlap',
  paused: 'paused',
  late: 'late',
}

/** What a call asks for. */
interface Question {
  readonly tick: number
  readonly rerunsFailed: boolean
  /** Whether the tick's start deadline has passed. */
  readonly isLate: boolean
}

/**
 * Why a plan does not start the call's tick, or `undefined` if only the mutex can be in its way.
 * `runs` are as stored, because an unfinished one may still hold the mutex.
 */
export function reasonOf(
  next: Plan,
  runs: readonly JobRun[],
  { tick, rerunsFailed, isLate }: Question,
): TickSkipReason | undefined {
  const { controls, skipped } = next.history
  const [last] = runs
  const attempt = lastAttempt(runs, tick)
  if (attempt && !(rerunsFailed && hasFailed(attempt))) return 'already-ran'
  if (isPaused(controls)) return 'paused'
  // Neither a rerun nor the tick of a first call is recorded as skipped.
  if ((attempt || !last) && isLate) return 'late'
  if (attempt || isCoveredByOncePer(tick, last)) return 'already-ran'
  const skip = skipped.find(({ from, to }) => from <= tick && tick <= to)?.reason
  // The plan assumes that an unfinished run has ended, but a hung one lets no later tick start.
  if (skip === 'missed' && last?.outcome === 'running' && last.tick < tick) return 'overlap'
  // A later version may have stored a reason that this one does not know.
  if (skip !== undefined) return REASONS[skip] ?? 'not-due'
  if (last?.outcome === 'running') return 'overlap'
  if (next.start !== undefined) return undefined
  const waits = awaitsTickRetry(runs) || stopTimeOf(next.history) !== undefined
  return waits ? 'retry-pending' : 'not-due'
}
