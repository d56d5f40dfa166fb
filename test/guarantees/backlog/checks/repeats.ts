/** A tick repeats only if data loss has removed the record of its earlier run. */
import type { History } from '../history.ts'
import {
  formatTime,
  killedAt,
  type Run,
  recoveryOf,
  type Subject,
  slackDuring,
} from '../queries.ts'
import type { Violation } from './violation.ts'

/** The runs that repeat an attempt or follow a success, each with the latest run that it repeats. */
export function repeatsOf({ runs }: Subject): { first: Run; again: Run }[] {
  return runs.flatMap((again, index) => {
    const first = runs.slice(0, index).findLast(({ tick }) => tick === again.tick)
    const isRepeat = first && (first.outcome === 'succeeded' || first.attempt >= again.attempt)
    return isRepeat ? { first, again } : []
  })
}

export function* checkRepeats(history: History, subject: Subject): Iterable<Violation> {
  for (const { first, again } of repeatsOf(subject)) {
    if (isForgettable(history, subject, first) && again.at >= history.loss!.from) continue
    const [tick, from, to] = [first.tick, first.at, again.at].map((at) => formatTime(history, at))
    yield { invariant: 'once', id: subject.id, message: `tick ${tick} ran at ${from} and ${to}` }
  }
}

/** Whether the engine lost the run's record, and the wait for restored histories cannot help. */
export function isForgettable(history: History, { ticks }: Subject, run: Run): boolean {
  const { loss } = history
  const storedBy = run.to + slackDuring(history, run, run.replica)
  if (loss === undefined || run.from > loss.to || storedBy < loss.since) return false
  // A stale record looks intact to a replica that has seen no later one, and `schedule` never waits.
  if (loss.since > 0 || run.list === undefined) return true
  if (killedAt(history, run.replica) !== undefined) return true
  // A copy with due work waits like an older one, and either can then be restored.
  const { to } = recoveryOf(history)!
  return run.outcome !== 'succeeded' || ticks.some(({ tick }) => run.tick < tick && tick <= to)
}
