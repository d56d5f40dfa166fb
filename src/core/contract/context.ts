/** Runs `work` in the async context in which this function was created. */
export type Snapshot = (work: () => void) => void

/** The part of Node's `AsyncLocalStorage` that core uses. */
export interface Context<T> {
  getStore(): T | undefined
  run<R>(store: T, work: () => R): R
}
