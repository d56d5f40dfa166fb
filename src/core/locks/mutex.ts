import type { Runtime } from '../lease/runtime.ts'
import type { AcquireOptions, HandoverLimits, LeaseSettings } from '../options/options.ts'
import { OwnedLock } from '../owned/owned-lock.ts'
import { getOrCreate, type ValueSource } from './get-or-create.ts'
import { Lock } from './lock.ts'

const SHAPE = { kind: 'mutex', capacity: 1 } as const

/** An exclusive lock: at most one lease at a time. */
export class Mutex extends Lock {
  /** @internal */
  constructor(runtime: Runtime, name: string, settings: LeaseSettings, handover?: HandoverLimits) {
    super(runtime, { name, shape: SHAPE, permits: () => 1, handover }, settings)
  }

  /**
   * Returns the value from `get`. If it is missing, acquires the lock, calls `get` again, and calls
   * `create` if it is still missing. Holdfast stores nothing. Rejects like `run`.
   *
   * The lock's name must identify the value: overlapping calls on one Holdfast share one queue
   * entry and one result or error. `timeoutMs` and `signal` end only the caller's own wait.
   * @example
   * ```ts
   * const token = await mutex.getOrCreate({ get: readFreshToken, create: refreshAndStoreToken })
   * ```
   */
  getOrCreate<T>(source: ValueSource<T>, options?: AcquireOptions): Promise<T> {
    return getOrCreate(this, source, options)
  }

  /**
   * Returns this mutex as seen by `owner`, such as a user or workflow ID of 1 byte to 1 KiB. Throws
   * `UnsupportedError` on a quorum.
   * @example
   * ```ts
   * const editing = await mutex.ownedBy('user:7').tryAcquire({ ttlMs: 600_000 })
   * ```
   */
  ownedBy(owner: string): OwnedLock {
    const { runtime, name } = this
    return new OwnedLock(runtime, name, owner, this.request(runtime, undefined).settings)
  }
}
