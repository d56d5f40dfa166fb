import type { Checker } from '../violation.ts'

/** Connections, memory and storage stay within their limits, and nothing is left behind. */
export const check: Checker = function* ({ measurements, residue, processes, plan }) {
  // On MySQL, duplicates that wait for a payment deadlock if it is rolled back.
  const mayDeadlock = plan.workloads.some(({ type }) => type === 'payments')
  for (const { what, value, limit, process, at } of measurements) {
    if (value <= limit || (what === 'deadlocks' && mayDeadlock)) continue
    const message = `${what} of ${process ?? 'the server'}: ${value}, above ${limit}`
    yield { check: 'footprint', message, from: at, to: at, ...(process && { process }) }
  }
  const from = Math.min(...processes.map(({ startedAt }) => startedAt))
  const to = Math.max(...processes.map(({ endedAt = 0 }) => endedAt))
  for (const message of residue) yield { check: 'footprint', message, from, to }
}
