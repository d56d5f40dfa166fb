import { groupBy } from '../queries.ts'
import type { DayHistory } from './history.ts'

/** The longest stall helps to tell an overloaded machine from a fault of Holdfast. */
export function summarize({
  logs,
  due,
  connections,
  connectionLimit,
  proxyStallMs = 0,
}: DayHistory): string {
  const calls = logs.flatMap((log) => Object.entries(log.calls))
  const [kind, slowest] = calls.sort(([, a], [, b]) => b.slowestMs - a.slowestMs)[0]!
  return [
    `${Math.round((due.to - due.from) / 1000)} s`,
    `${calls.reduce((sum, [, { count }]) => sum + count, 0)} calls`,
    `slowest ${slowest.slowestMs} ms (${kind})`,
    `${logs.flatMap(({ ticks }) => Object.values(ticks).flat()).length} ticks`,
    `${connections} of ${connectionLimit} connections`,
    `longest stall ${Math.max(proxyStallMs, ...logs.map(({ longestStallMs }) => longestStallMs))} ms`,
  ].join(', ')
}

/** One line for the violations that differ only in their numbers. */
export function condense(violations: readonly string[]): string[] {
  const groups = groupBy(violations, (text) => text.replaceAll(/\d+/g, ''))
  return [...groups.values()].map(([first = '', ...rest]) =>
    rest.length > 0 ? `${first} (and ${rest.length} similar)` : first,
  )
}
