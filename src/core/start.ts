import { MAX_UNUSED_GRANTS } from './acquire.ts'
import { AllLease } from './all-lease.ts'
import type { Core } from './core.ts'
import { AcquireTimeoutError, closedError, LeaseLostError, thrownHere } from './errors.ts'
import { Lease } from './lease.ts'
import type { LeaseTending } from './tending.ts'
import { blockedTotal, waitAtMost } from './timeout.ts'

/** Microtasks until a caller resumes, if it awaits the call directly or through one wrapper. */
export const DIRECT_TICKS = 2

/** The same for a compatibility layer, which adds several async functions of its own. */
export const WRAPPED_TICKS = 8

/** A call that hands a lease to user code. */
export interface StartRequest<A, T> {
  /** `Infinity` waits forever, 0 does not wait. */
  readonly timeoutMs: number
  readonly signal: AbortSignal | undefined
  /** See `StartGate.leave`. */
  readonly ticks?: number
  /**
   * Acquires under a new identity. Resolves to a lease, to a loss that calls for another attempt,
   * or to any other value if the lock is unavailable.
   */
  readonly acquire: (timeoutMs: number) => Promise<A | LeaseLostError>
  /** Receives that result. A lease was checked in the same synchronous step. */
  readonly start: (answer: A) => T | PromiseLike<T>
}

/**
 * Acquires, and starts user code only under a valid lease. A lease that was lost before it was used
 * is released without its minimum hold and acquired again, within the caller's timeout.
 */
export async function acquireAndStart<A, T>(core: Core, request: StartRequest<A, T>): Promise<T> {
  const { clock, gate } = core
  const { timeoutMs, signal, ticks = DIRECT_TICKS } = request
  const until = Number.isFinite(timeoutMs) ? clock.now() + timeoutMs : timeoutMs
  let leftMs = timeoutMs
  let answer: A | LeaseLostError
  let unused: readonly LeaseTending[] = NONE
  gate.expected += 1
  try {
    for (let attempts = 1; ; attempts++) {
      answer = await request.acquire(leftMs)
      unused = leasesOf(answer)
      let loss = answer instanceof LeaseLostError ? answer : undefined
      let refresh: Refresh | undefined
      for (const lease of unused) lease.awaitStart()
      while (unused.length > 0) {
        let now = clock.now()
        if (!gate.tryEnter(now)) {
          await gate.enter(signal)
          now = clock.now()
        }
        gate.leave(ticks)
        for (const lease of unused) loss ??= lease.lossAt(now)
        if (core.closed) throw closedError(unused[0]?.place.name)
        if (loss !== undefined) break
        refresh = refreshIfShort(core, unused, now, refresh)
        if (refresh === undefined) {
          for (const lease of unused) lease.start(now)
          gate.started += 1
          break
        }
        await refresh.done
        signal?.throwIfAborted()
      }
      if (loss === undefined) break
      discard(core, unused)
      unused = NONE
      leftMs = await timeForRetry(core, loss, { timeoutMs, until, attempts })
    }
  } catch (error) {
    discard(core, unused)
    const isOfRetry = error instanceof AcquireTimeoutError && leftMs !== timeoutMs
    throw thrownHere(
      isOfRetry ? new AcquireTimeoutError(error.lock as string, timeoutMs, error) : error,
    )
  } finally {
    gate.expected -= 1
  }
  return request.start(answer as A)
}

const NONE: readonly LeaseTending[] = []

function leasesOf(answer: unknown): readonly LeaseTending[] {
  if (answer instanceof Lease) return [answer.tending]
  return answer instanceof AllLease ? answer.leases.map(({ tending }) => tending) : NONE
}

function discard(core: Core, leases: readonly LeaseTending[]): void {
  for (const lease of leases) core.owe(lease.discard())
}

/** A renewal before the work starts, and the state of the process when it was sent. */
interface Refresh {
  readonly done: Promise<unknown>
  readonly started: number
  readonly blockedMs: number
}

/** Renews leases with less than half their TTL left: blocking work cannot renew them later. */
function refreshIfShort(
  { clock, gate, renewal }: Core,
  leases: readonly LeaseTending[],
  now: number,
  last: Refresh | undefined,
): Refresh | undefined {
  if (!leases.some((lease) => lease.isShort(now))) return undefined
  const { started } = gate
  const blockedMs = blockedTotal(clock, now)
  // Another renewal helps only if other callbacks used up the last one, not if the engine is slow.
  if (started === last?.started || blockedMs === last?.blockedMs) return undefined
  return { done: renewal.renewNow(leases, now), started, blockedMs }
}

/** Resolves to the timeout of the next attempt, or rejects if there is to be none. */
async function timeForRetry(
  core: Core,
  loss: LeaseLostError,
  { timeoutMs, until, attempts }: { timeoutMs: number; until: number; attempts: number },
): Promise<number> {
  if (timeoutMs > 0) {
    const leftMs = Math.ceil(until - core.clock.now())
    if (leftMs > 0) return leftMs
    throw new AcquireTimeoutError(loss.lock as string, timeoutMs, { blockedMs: loss.blockedMs })
  }
  // "Unavailable" would be untrue: no other holder was seen.
  if (attempts === MAX_UNUSED_GRANTS) throw loss
  // A call that does not wait would otherwise be refused because of its own unused grant.
  await waitAtMost(core.clock, core.settled(), core.requestTimeoutMs)
  return 0
}
