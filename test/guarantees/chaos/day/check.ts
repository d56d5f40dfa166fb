import { groupBy } from '../queries.ts'
import { type DayHistory, PERIOD_MS } from './history.ts'

/** A starved call succeeds once the load ends, so success alone proves too little. */
const STARVED_MS = 10_000

/** Describes every violation. Nothing excuses one, not even a stall of the machine. */
export function checkDay(history: DayHistory): string[] {
  return [calls, ticks, holds, once, footprint].flatMap((check) => [...check(history)])
}

function* calls({ logs }: DayHistory): Generator<string> {
  for (const log of logs) {
    yield* log.failures
    for (const [kind, { count, slowestMs }] of Object.entries(log.calls)) {
      if (count === 0) yield `${kind}: no call succeeded`
      if (slowestMs > STARVED_MS) yield `${kind}: a call took ${slowestMs} ms`
    }
  }
}

function* ticks({ logs, due }: DayHistory): Generator<string> {
  const expected: number[] = []
  for (let n = Math.ceil(due.from / PERIOD_MS); n * PERIOD_MS <= due.to; n++) {
    expected.push(n * PERIOD_MS)
  }
  for (const job of new Set(logs.flatMap((log) => Object.keys(log.ticks)))) {
    const runs = logs.flatMap((log) => log.ticks[job] ?? [])
    const ran = expected.filter((tick) => runs.includes(tick)).length
    if (ran < expected.length) yield `${job}: ${ran} of ${expected.length} ticks ran`
    if (new Set(runs).size < runs.length) yield `${job}: a tick ran twice`
  }
}

function* holds({ logs }: DayHistory): Generator<string> {
  const all = logs.flatMap((log) => log.holds).sort((a, b) => a.from - b.from)
  for (const [index, { from, fence }] of all.entries()) {
    const previous = all[index - 1]
    if (previous === undefined) continue
    if (from < previous.to) yield `leases ${previous.fence} and ${fence} overlap`
    if (fence <= previous.fence) yield `token ${fence} follows ${previous.fence}`
  }
}

function* once({ logs }: DayHistory): Generator<string> {
  const runs = groupBy(
    logs.flatMap((log) => log.onceRuns),
    ([key]) => key,
  )
  for (const [key, { length }] of runs) if (length > 1) yield `${key} ran ${length} times`
  for (const [key, reply] of logs.flatMap((log) => log.onceReplies)) {
    if (!runs.get(key)?.some(([, result]) => result === reply)) yield `${key} has a wrong result`
  }
}

function* footprint({ connections, connectionLimit }: DayHistory): Generator<string> {
  if (connections > connectionLimit) yield `${connections} connections, above ${connectionLimit}`
  if (connections === 0 && connectionLimit > 0) yield 'no connection was counted'
}
