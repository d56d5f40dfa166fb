import { closedError, LeaseLostError, thrownHere } from '../contract/errors.ts'
import type { Lease } from '../lease/lease.ts'
import type { Runtime } from '../lease/runtime.ts'
import { WRAPPED_TICKS } from '../lease/start-gate.ts'

/** What `run` needs of a lease. */
interface Finishing {
  /** Releases after the work; resolves to the loss, if there was one. Never rejects. */
  finish(): Promise<LeaseLostError | undefined>
}

/** What a `run` holds: the lease that its work gets, and the leases of single locks in it. */
interface Holding<L extends Finishing> {
  readonly lease: L
  readonly leases: readonly Lease[]
}

/** Runs `work` with a lease, and releases. See `Lock.run`. */
export async function runWith<L extends Finishing, T>(
  core: Runtime,
  { lease, leases }: Holding<L>,
  work: (lease: L) => T | PromiseLike<T>,
): Promise<T> {
  const holds = core.reentry.open(leases)
  let result: T
  try {
    try {
      const returned = core.reentry.within(holds, () => work(lease))
      // Other code could block during a needless await, and the work would seem to have ended late.
      result = isThenable(returned) ? await returned : returned
    } finally {
      core.reentry.close(holds)
    }
  } catch (error) {
    await lease.finish()
    throw asIncomplete(error)
  }
  const closedMeanwhile = core.closed
  const loss = await lease.finish()
  if (loss !== undefined) throw thrownHere(markCompleted(loss, result))
  // close() gave the lock back while the work still ran.
  if (closedMeanwhile) throw closedError(leases[0]?.name)
  return result
}

/** Runs `work` inside the lease that the work around holds. Its end is not the lease's. */
export async function runInside<T>(
  core: Runtime,
  lease: Lease,
  work: (lease: Lease) => T | PromiseLike<T>,
): Promise<T> {
  core.assertOpen(lease.name)
  let result: T
  try {
    lease.assertHeld()
    core.gate.linger(WRAPPED_TICKS)
    const returned = work(lease)
    result = isThenable(returned) ? await returned : returned
  } catch (error) {
    throw asIncomplete(error)
  }
  if (core.closed) throw closedError(lease.name)
  try {
    lease.assertHeld()
  } catch (error) {
    // The original is shared with the enclosing work, which has not completed.
    const loss = error as LeaseLostError
    throw markCompleted(copyOf(loss, loss.cause), result)
  }
  return result
}

function isThenable<T>(value: T | PromiseLike<T>): value is PromiseLike<T> {
  return typeof (value as Partial<PromiseLike<T>> | undefined)?.then === 'function'
}

function markCompleted(loss: LeaseLostError, result: unknown): LeaseLostError {
  return Object.defineProperties(loss, {
    completed: { value: true },
    result: { value: result, configurable: true },
  })
}

/** A nested `run` that completed must not make the work that it interrupted look complete. */
function asIncomplete(error: unknown): unknown {
  return error instanceof LeaseLostError && error.completed ? copyOf(error, error) : error
}

function copyOf(loss: LeaseLostError, cause: unknown): LeaseLostError {
  const { lock, fence, reason, blockedMs, message } = loss
  return Object.assign(new LeaseLostError(lock as string, fence, reason, cause, blockedMs), {
    message,
  })
}
