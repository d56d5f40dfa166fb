import type { Redlock } from './redlock.ts'
import type { ExecutionResult, ExecutionStats } from './types.ts'

/**
 * A lock on one or more resources. Another process can reconstruct it from `resources`, `value` and
 * `expiration` to release or extend it.
 */
export class Lock {
  readonly redlock: Redlock
  readonly resources: string[]
  /** The value stored in the key. With several resources, each key's value is derived from it. */
  readonly value: string
  readonly attempts: readonly Promise<ExecutionStats>[]
  /** The `Date.now()` time until which the lock is valid; 0 after `release` or `extend`. */
  expiration: number

  constructor(
    redlock: Redlock,
    resources: string[],
    value: string,
    attempts: readonly Promise<ExecutionStats>[],
    expiration: number,
  ) {
    this.redlock = redlock
    this.resources = resources
    this.value = value
    this.attempts = attempts
    this.expiration = expiration
  }

  /** See `Redlock.release`. */
  async release(): Promise<ExecutionResult> {
    return await this.redlock.release(this)
  }

  /** See `Redlock.extend`. */
  async extend(duration: number): Promise<Lock> {
    return await this.redlock.extend(this, duration)
  }
}
