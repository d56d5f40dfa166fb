import { monotonicMs } from '../../../system/timers.ts'
import type { Transaction } from '../storage/transaction.ts'

/** The arguments of `Database.run`. */
export interface Task<T, R> {
  readonly operation: string
  readonly lock: string | undefined
  readonly work: (transaction: Transaction) => T
  readonly onCommit: (result: T, transaction: Transaction) => R
  readonly fastPath: ((transaction: Transaction) => T | undefined) | undefined
}

/** A queued task. Its result types are erased so that different calls can share a batch. */
export interface Job {
  readonly operation: string
  readonly lock: string | undefined
  /** When to stop retrying, on the monotonic clock. */
  readonly deadlineMs: number
  /** Runs inside the transaction and returns a callback for after the commit. */
  readonly work: (transaction: Transaction) => () => void
  /** Like `work`, but in autocommit mode. Returns `undefined` if it changed nothing. */
  readonly fastPath: ((transaction: Transaction) => (() => void) | undefined) | undefined
  readonly reject: (error: Error) => void
  /** An acquire may not use the pages that are reserved for renewals and releases. */
  readonly isAcquire: boolean
}

export function createJob<T, R>(
  { operation, lock, work, onCommit, fastPath }: Task<T, R>,
  timeoutMs: number,
  { resolve, reject }: { resolve: (value: R) => void; reject: (error: Error) => void },
): Job {
  return {
    operation,
    lock,
    deadlineMs: monotonicMs() + timeoutMs,
    reject,
    isAcquire: operation === 'acquire',
    work: (transaction) => {
      const result = work(transaction)
      return () => resolve(onCommit(result, transaction))
    },
    fastPath:
      fastPath &&
      ((transaction) => {
        const result = fastPath(transaction)
        return result === undefined ? undefined : () => resolve(onCommit(result, transaction))
      }),
  }
}
