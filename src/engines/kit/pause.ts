import type { QueueEntry, Recovery } from '../../core/contract/engine.ts'
import { MAX_PAUSE_MS, MIN_PAUSE_MS } from '../../core/contract/recovery.ts'

/** What the server knew during a call. */
export interface Moment {
  readonly timeUs: number
  readonly recoveringSinceUs?: number | undefined
  readonly guarded?: readonly string[] | undefined
}

/**
 * After a restart or failover, a caller waits until a lost lease like its own must have expired.
 * Without an entry, this returns the pause that applies to every caller.
 */
export function pauseAt(moment: Moment, entry?: QueueEntry): Recovery | undefined {
  if (moment.recoveringSinceUs === undefined) return undefined
  const spanMs = entry ? Math.max(entry.ttlMs, entry.intendedTtlMs ?? 0) + entry.lockDelayMs : 0
  const pauseMs = Math.min(Math.max(spanMs, MIN_PAUSE_MS), MAX_PAUSE_MS)
  // A read can take the time just before a concurrent append starts the pause.
  const elapsedMs = Math.max(0, moment.timeUs - moment.recoveringSinceUs) / 1000
  const remainingMs = Math.ceil(pauseMs - elapsedMs)
  return remainingMs > 0 ? { remainingMs, scope: 'server' } : undefined
}
