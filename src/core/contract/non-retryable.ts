import { isInstance } from '../util/copies.ts'

/**
 * Throw it from a job to give up the tick, even if `retries` are left. The run fails as usual, and
 * later ticks still run. A run that is interrupted before its failure is stored is still retried.
 * Thrown from the function of `lead`, it rejects `lead` and leaves the election.
 * @example
 * ```ts
 * throw new NonRetryableError('The token was revoked', { cause: new Error('401') })
 * ```
 */
export class NonRetryableError extends Error {
  /** @internal */
  static readonly holdfastClass: string = 'NonRetryableError'

  /** @internal */
  static override [Symbol.hasInstance](value: unknown): boolean {
    return isInstance(value, this)
  }

  /** The history stores it. A subclass may set another. */
  override name: string = 'NonRetryableError'
}
