/** A name can have many `shared` holders or one `exclusive` holder. */
export type LockMode = 'exclusive' | 'shared'

/** Options for `request`. */
export interface LockOptions {
  /** Call the callback with `null` when the lock cannot be granted at once. `false` by default. */
  readonly ifAvailable?: boolean | undefined
  /** `exclusive` by default. */
  readonly mode?: LockMode | undefined
  /** Aborts the request while it waits. Ignored once the lock is granted. */
  readonly signal?: AbortSignal | undefined
  /** Take the lock from its holders, ahead of all waiters. `false` by default. */
  readonly steal?: boolean | undefined
}

/** A granted lock. `fence` and `signal` are not in the specification: see docs/reference/web-locks.md. */
export interface Lock {
  readonly name: string
  readonly mode: LockMode
  /** The fencing token, which is greater than that of every earlier grant of this name. */
  readonly fence: number
  /**
   * Aborts when the lock is stolen or its lease lost, while the callback still runs. If the Holdfast
   * has `abortOnRelease`, it also aborts at the release.
   */
  readonly signal: AbortSignal
}

/** Called with the granted lock, or with `null` when `ifAvailable` found it taken. */
export type LockGrantedCallback<T> = (lock: Lock | null) => T

/** A held lock or a pending request. */
export interface LockInfo {
  name: string
  mode: LockMode
  /** The ID of the manager that made the request. */
  clientId: string
}

/** The result of `query`. */
export interface LockManagerSnapshot {
  held: LockInfo[]
  pending: LockInfo[]
}
