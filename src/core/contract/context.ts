/** The part of Node's `AsyncResource` that core uses. */
export interface Snapshot {
  /** Runs `work` in the async context in which the snapshot was taken. */
  runInAsyncScope(work: () => void): void
}

/** The part of Node's `AsyncLocalStorage` that core uses. */
export interface Context<T> {
  getStore(): T | undefined
  run<R>(store: T, work: () => R): R
}
