/** The part of Node's `AsyncLocalStorage` that core uses. */
export interface Context<T> {
  getStore(): T | undefined
  run<R>(store: T, work: () => R): R
}
