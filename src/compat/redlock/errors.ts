import { isInstance } from '../../core/util/copies.ts'
import type { ExecutionStats } from './types.ts'

/** At least one resource is held by another lock, or no longer held by this one. */
export class ResourceLockedError extends Error {
  /** @internal */
  static readonly holdfastClass: string = 'redlock.ResourceLockedError'

  /** @internal */
  static override [Symbol.hasInstance](value: unknown): boolean {
    return isInstance(value, this)
  }

  override readonly name = 'ResourceLockedError'
  override readonly message: string

  constructor(message: string, options?: { cause?: unknown }) {
    super(message, options)
    this.message = message
  }
}

/** An operation failed. `attempts` has each client's vote, and `cause` the reason. */
export class ExecutionError extends Error {
  /** @internal */
  static readonly holdfastClass: string = 'redlock.ExecutionError'

  /** @internal */
  static override [Symbol.hasInstance](value: unknown): boolean {
    return isInstance(value, this)
  }

  override readonly name = 'ExecutionError'
  override readonly message: string
  readonly attempts: readonly Promise<ExecutionStats>[]

  constructor(
    message: string,
    attempts: readonly Promise<ExecutionStats>[],
    options?: { cause?: unknown },
  ) {
    super(message, options)
    this.message = message
    this.attempts = attempts
  }
}
