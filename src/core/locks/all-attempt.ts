import { acquire } from '../acquire/acquire.ts'
import type { Absent, Occupant } from '../contract/engine.ts'
import { AcquireTimeoutError, EngineError, type LeaseLostError } from '../contract/errors.ts'
import { Lease } from '../lease/lease.ts'
import type { Runtime } from '../lease/runtime.ts'
import { onAbort } from '../util/abort.ts'
import { AllLease } from './all-lease.ts'
import type { LockRequest } from './lock.ts'

/** A lock that was not to be had in the time there was. */
export interface Unavailable {
  readonly name: string
  readonly occupant: Occupant | undefined
}

interface AttemptLimits {
  readonly timeoutMs: number
  /** When the time to wait is over. */
  readonly until: number
  readonly signal: AbortSignal | undefined
  /** Whether to go on waiting while the engine is away. */
  readonly throughOutages?: boolean
}

/**
 * Takes one lock after the other. Resolves to the loss if one was lost before all were acquired.
 * Whatever the outcome but a lease, what was taken is given back.
 */
export async function acquireAll(
  core: Runtime,
  requests: readonly LockRequest[],
  limits: AttemptLimits,
): Promise<AllLease | Unavailable | LeaseLostError> {
  const taken: Lease[] = []
  const stop = new AbortController()
  const listening: (() => void)[] = []
  const stopWith = (signal: AbortSignal) => {
    if (signal.aborted) stop.abort(signal.reason)
    else listening.push(onAbort(signal, () => stop.abort(signal.reason)))
  }
  let whole = false
  try {
    if (limits.signal !== undefined) stopWith(limits.signal)
    for (const request of requests) {
      const answer = await takeOne(core, request, limits, {
        stop: stop.signal,
        first: !taken.length,
      })
      if (!(answer instanceof Lease)) return { name: request.name, occupant: answer.occupant }
      taken.push(answer)
      stopWith(answer.signal)
    }
    await settle(taken, requests)
    for (const lease of taken) lease.assertHeld()
    stop.signal.throwIfAborted()
    whole = true
    for (const [index, lease] of taken.entries()) {
      lease.limit((requests[index] as LockRequest).settings.maxHoldMs)
    }
    return new AllLease(taken)
  } catch (error) {
    const lost = taken.find(({ signal }) => signal.aborted && signal.reason === error)
    if (lost === undefined || core.closed) throw error
    const loss = error as LeaseLostError
    // A blocked event loop must not be reported as a lock that is taken.
    if (loss.blockedMs > 0 || core.clock.now() < limits.until) return loss
    return { name: lost.name, occupant: undefined }
  } finally {
    for (const end of listening) end()
    // In the background: who waits for the answer shall have it in time.
    if (!whole) for (const lease of taken) core.trackBackground(lease.giveBack())
  }
}

async function takeOne(
  core: Runtime,
  { settings, ...request }: LockRequest,
  { timeoutMs, until, throughOutages = false }: AttemptLimits,
  { stop, first }: { stop: AbortSignal; first: boolean },
): Promise<Lease | Absent> {
  // Kept alive until all are had, also where the lease is not to renew itself afterwards. Its limit
  // starts when all are had: before, it would end the hold while the next lock is waited for.
  const keeping = { ...settings, renew: true, maxHoldMs: Number.POSITIVE_INFINITY }
  const place = core.createEntry({ ...request, settings: keeping })
  const { name } = place
  const leftMs = Math.max(0, until - core.clock.now())
  try {
    const limits = { timeoutMs: leftMs, signal: stop, throughOutages }
    return await acquire(core, { place, keeping, ...limits })
  } catch (error) {
    if (error instanceof AcquireTimeoutError) {
      throw new AcquireTimeoutError(name, timeoutMs, error)
    }
    // The time was over before the engine could answer, and earlier locks had used it up.
    const late = !first && error instanceof EngineError && error.cause === undefined
    if (late && core.clock.now() >= until) throw new AcquireTimeoutError(name, timeoutMs, {})
    throw error
  }
}

/** Those that are not to renew themselves get one whole life from here on. */
async function settle(taken: readonly Lease[], requests: readonly LockRequest[]): Promise<void> {
  const renewed = taken.filter((_, index) => requests[index]?.settings.renew === false)
  await Promise.all(
    renewed.map(async (lease) => {
      try {
        await lease.renew()
      } catch (error) {
        // Unconfirmed is not lost: what is left of the lease stands.
        if (!(error instanceof EngineError)) throw error
      }
      lease.lapse()
    }),
  )
}
