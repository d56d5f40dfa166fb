/** `job-slots` is logged if the slots cost a tick, and only by a replica whose slots were full. */
import type { History } from '../history.ts'
import {
  covers,
  eventsOf,
  formatTime,
  outageOf,
  overlaps,
  recoveryOf,
  runsOf,
  type Subject,
  skipOf,
  slackDuring,
} from '../queries.ts'
import type { Violation } from './violation.ts'

/** The missed ticks that a replica had listed in time, and that no fault or run held back. */
export function ticksLostToSlots(history: History, subject: Subject): number[] {
  const faults = [outageOf(history), recoveryOf(history)].filter((span) => span !== undefined)
  const stoppedAt = eventsOf(history, 'stopped')[0]?.at ?? history.dueBy
  return subject.ticks.flatMap(({ tick }, index) => {
    const wait = { from: tick, to: subject.ticks[index + 1]?.tick ?? stoppedAt }
    if (skipOf(subject, tick)?.reason !== 'missed' || wait.to >= stoppedAt) return []
    if ([...faults, ...subject.runs].some((span) => overlaps(span, wait))) return []
    const isListed = eventsOf(history, 'listed').some(
      ({ list }) => list.from >= tick && list.to < (wait.from + wait.to) / 2,
    )
    return isListed ? tick : []
  })
}

export function* checkSlots(history: History, subjects: readonly Subject[]): Iterable<Violation> {
  const warnings = eventsOf(history, 'warning').filter(({ code }) => code === 'job-slots')
  // Warnings are limited, so one stands for all the ticks of its family.
  const isLogged = warnings.some(({ message }) => /concurrency/.test(message))
  for (const subject of isLogged ? [] : subjects) {
    const [tick] = ticksLostToSlots(history, subject)
    if (tick === undefined) continue
    const message = `tick ${formatTime(history, tick)} was lost to the slots without job-slots`
    yield { invariant: 'slots logged', id: subject.id, message }
  }
  for (const { replica, at } of warnings) {
    // A run holds its slot from before its claim.
    const slackMs = slackDuring(history, { from: 0, to: at }, replica)
    const runs = runsOf(history)
      .map((run) => ({ ...run, from: run.from - slackMs }))
      .filter((run) => run.replica === replica && run.list && run.from <= at)
    const peak = Math.max(...runs.map(({ from }) => runs.filter((run) => covers(run, from)).length))
    if (peak >= history.settings.concurrency) continue
    const message = `replica ${replica} logged job-slots at ${formatTime(history, at)} with free slots`
    yield { invariant: 'slots blamed', message }
  }
}
