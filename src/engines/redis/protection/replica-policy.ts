import type { QueueEntry } from '../../../core/contract/engine.ts'
import { type Outcome, ReplicaError } from '../../../core/contract/errors.ts'
import type { ReplicaSettings } from '../options/replicas.ts'

/** Decides whether enough replicas confirmed a grant. Without settings, every grant passes. */
export class ReplicaPolicy {
  readonly settings: ReplicaSettings | undefined

  constructor(settings: ReplicaSettings | undefined) {
    this.settings = settings
  }

  /**
   * Adds 1 ms to the TTL to force a write. A pushed grant was written on the releaser's connection,
   * so WAIT covers it only after a write on ours, and the scripts skip the write unless it extends
   * the lease.
   */
  adjustTtl<T extends QueueEntry>(entry: T): T {
    return this.settings === undefined ? entry : { ...entry, ttlMs: entry.ttlMs + 1 }
  }

  areTooFew(replicas: number | undefined): replicas is number {
    return replicas !== undefined && replicas < (this.settings?.min ?? 0)
  }

  error(operation: string, lock: string, confirmed: number, outcome: Outcome): ReplicaError {
    const { min = 0, timeoutMs = 0 } = this.settings ?? {}
    return new ReplicaError({
      engine: 'redis',
      operation,
      outcome,
      min,
      confirmed,
      timeoutMs,
      lock,
    })
  }
}
