// With `abortOnRelease`, a lease's signal also aborts at the release. That is meant only for the
// application's work, so Holdfast's own code reacts to interruptions: a loss, or `close`.
import type { LeaseLostError } from '../contract/errors.ts'
import { onAbort } from '../util/abort.ts'

/** Calls `callback` if a lease's signal reports an interruption, now or later. Returns the clean-up. */
export function onInterruption(signal: AbortSignal, callback: (reason: Error) => void): () => void {
  const check = (): void => {
    const error = signal.reason as LeaseLostError | undefined
    if (error !== undefined && error.reason !== 'released') callback(error)
  }
  check()
  return onAbort(signal, check)
}

/** Like `abortable` for a lease's signal, but keeps waiting if `work` releases the lease. */
export async function interruptible<T>(signal: AbortSignal, work: () => Promise<T>): Promise<T> {
  signal.throwIfAborted()
  let unsubscribe!: () => void
  return await new Promise<T>((resolve, reject) => {
    unsubscribe = onInterruption(signal, reject)
    work().then(resolve, reject)
  }).finally(() => unsubscribe())
}
