import { isInstance } from '../../core/util/copies.ts'

/** Passed to `onLockLost` when an automatically refreshed lock is lost. */
export class LostLockError extends Error {
  /** @internal */
  static readonly holdfastClass: string = 'redis-semaphore.LostLockError'

  /** @internal */
  static override [Symbol.hasInstance](value: unknown): boolean {
    return isInstance(value, this)
  }

  override readonly name = 'LostLockError'
}

/** `acquire` timed out. */
export class TimeoutError extends Error {
  /** @internal */
  static readonly holdfastClass: string = 'redis-semaphore.TimeoutError'

  /** @internal */
  static override [Symbol.hasInstance](value: unknown): boolean {
    return isInstance(value, this)
  }

  override readonly name = 'TimeoutError'
}
