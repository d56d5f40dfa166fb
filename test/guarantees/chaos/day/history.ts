import type { Span } from '../history.ts'

/** What one process saw. Spans use the machine's monotonic clock. */
export interface ProcessLog {
  /** The successful calls of each kind. A kind is listed before its first call. */
  readonly calls: Record<string, { count: number; slowestMs: number }>
  /** Failed calls, lost leases and error events. */
  readonly failures: string[]
  /** Of the mutex that all processes compete for. */
  readonly holds: (Span & { readonly fence: number })[]
  /** The ticks that ran here, by job. */
  readonly ticks: Record<string, number[]>
  readonly onceRuns: [key: string, result: string][]
  readonly onceReplies: [key: string, result: string][]
  longestStallMs: number
}

export interface DayHistory {
  readonly logs: readonly ProcessLog[]
  /** The wall-clock span in which every tick must run. */
  readonly due: Span
  /** The most connections that one process had to one server. */
  readonly connections: number
  readonly connectionLimit: number
  /** The longest time for which the proxies did not run. */
  readonly proxyStallMs?: number
}

/** A run takes about seven requests in a row, and each of them queues behind the load. */
export const PERIOD_MS = 3000
