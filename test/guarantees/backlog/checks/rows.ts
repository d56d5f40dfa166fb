/** A run gets a recent row, listed after its tick was due and its previous run had ended. */
import type { History } from '../history.ts'
import { covers, formatTime, outageOf, type Subject, slackDuring } from '../queries.ts'
import { isForgettable } from './repeats.ts'
import type { Violation } from './violation.ts'

/** The documented time for which a list that took `tookMs` allows runs to start. */
export function maxAgeMs({ settings }: History, tookMs: number): number {
  return Math.max(6000, Math.min(20 * tookMs, settings.refreshMs)) + 2 * tookMs + 1000
}

export function* checkRows(history: History, subject: Subject): Iterable<Violation> {
  const { id, runs } = subject
  const outage = outageOf(history)
  for (const [index, { list, tick, at, replica }] of runs.entries()) {
    if (list === undefined) continue
    const report = (invariant: Violation['invariant'], problem: string): Violation => {
      const [start, listed] = [at, list.from].map((time) => formatTime(history, time))
      return { invariant, id, message: `started at ${start} with a row of ${listed}, ${problem}` }
    }
    if (list.from < tick) yield report('listed after', 'before its tick')
    const previous = runs[index - 1]
    // A run that has lost its lease has ended for Holdfast, even if its function has yet to notice.
    const hasEnded = previous?.outcome === 'succeeded' || previous?.outcome === 'failed'
    if (hasEnded && list.from < previous.to && !isForgettable(history, subject, previous))
      yield report('listed after', 'before its previous run ended')
    const slackMs = slackDuring(history, { from: list.from - history.slackMs, to: at }, replica)
    if (at - list.to <= maxAgeMs(history, list.to - list.from) + slackMs) continue
    yield outage && covers(outage, at)
      ? report('list outage', 'while list was failing')
      : report('recent row', 'which is too old')
  }
}
