import type { QueueEntry } from '../../../core/contract/engine.ts'
import { type Outcome, ReplicaError } from '../../../core/contract/errors.ts'
import type { ReplicaSettings } from './writes.ts'

/** What follows from how many replicas have a grant. Without settings none is asked. */
export class ReplicaPolicy {
  readonly #settings: ReplicaSettings | undefined

  constructor(settings: ReplicaSettings | undefined) {
    this.#settings = settings
  }

  /**
   * The place as it is to be asked for. A pushed grant was written by the connection of the holder
   * that released, so WAIT can speak of it only after a write of this connection. A look that asks
   * for no more than is left would write nothing.
   */
  asked<T extends QueueEntry>(place: T): T {
    return this.#settings === undefined ? place : { ...place, ttlMs: place.ttlMs + 1 }
  }

  areTooFew(replicas: number | undefined): replicas is number {
    return replicas !== undefined && replicas < (this.#settings?.min ?? 0)
  }

  error(operation: string, lock: string, confirmed: number, outcome: Outcome): ReplicaError {
    const { min = 0, timeoutMs = 0 } = this.#settings ?? {}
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
