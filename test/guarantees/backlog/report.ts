import type { Violation } from './checks/violation.ts'
import { figuresOf } from './figures.ts'
import type { History } from './history.ts'
import { formatTime, outageOf, subjectsOf } from './queries.ts'
import { isOn } from './table.ts'

export function summarize(history: History): string {
  return Object.entries(figuresOf(history))
    .map(([name, value]) => `${name} ${value}`)
    .join(', ')
}

/** The first violation of each invariant, with a timeline. Empty if there are none. */
export function explain(history: History, violations: readonly Violation[]): string {
  return [...new Set(violations.map(({ invariant }) => invariant))]
    .flatMap((invariant) => {
      const all = violations.filter((each) => each.invariant === invariant)
      const { id = '', message } = all[0]!
      const jobs = [...new Set(all.map((each) => each.id))].join(' ')
      return [
        `Violated "${invariant}" (${all.length}): ${id} ${message}`,
        ...timeline(history, id),
        `  Affected: ${jobs}`,
      ]
    })
    .join('\n')
}

function timeline(history: History, id: string): string[] {
  const time = (at: number): string => formatTime(history, at)
  const { loss, events } = history
  const outage = outageOf(history)
  const {
    phases = [],
    runs = [],
    skipped = [],
  } = subjectsOf(history).find((each) => each.id === id) ?? {}
  const lines: [number, string][] = []
  if (outage) lines.push([outage.from, `list fails until ${time(outage.to)}`])
  if (loss) {
    const data = loss.since > 0 ? `the data since ${time(loss.since)}` : 'all data'
    lines.push([loss.from, `${data} is lost; no grants until ${time(loss.to + loss.pauseMs)}`])
  }
  for (const event of events) {
    const { type, at, replica } = event
    if (type === 'joined' || type === 'killed') lines.push([at, `replica ${replica} ${type}`])
    if (type === 'error' && event.message.includes(`${id}"`)) lines.push([at, event.message])
  }
  for (const { from, timing } of phases) {
    if (!isOn(timing)) lines.push([from, `the row is ${timing}`])
    else if ('dailyAt' in timing) lines.push([from, `the job is due at ${time(timing.dailyAt)}`])
  }
  for (const { from, to, replica, tick, attempt, outcome } of runs) {
    lines.push([
      from,
      `replica ${replica} runs ${time(tick)} #${attempt}: ${outcome} at ${time(to)}`,
    ])
  }
  for (const { from, to, reason } of skipped) lines.push([from, `${reason} until ${time(to)}`])
  return lines.sort(([a], [b]) => a - b).map(([at, text]) => `${time(at).padStart(14)}  ${text}`)
}
