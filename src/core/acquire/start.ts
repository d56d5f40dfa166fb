import {
  AcquireTimeoutError,
  EngineError,
  LeaseLostError,
  withCallerStack,
} from '../contract/errors.ts'
import { AllLease } from '../lease/all-lease.ts'
import type { KeepAlive } from '../lease/keep-alive.ts'
import { Lease } from '../lease/lease.ts'
import type { Runtime } from '../lease/runtime.ts'
import { DIRECT_TICKS } from '../lease/start-gate.ts'
import { blockedTotal, waitAtMost } from '../timing/timeout.ts'
import { MAX_UNUSED_GRANTS } from './acquire.ts'

interface StartLimits {
  /** `Infinity` waits forever, 0 does not wait. */
  readonly timeoutMs: number
  readonly signal: AbortSignal | undefined
  /** See `StartGate.leave`. */
  readonly ticks?: number
  /** See `AcquireRequest.outlastsDrain`. */
  readonly outlastsDrain?: boolean
}

/** A call that hands a lease to user code. */
export interface StartRequest<A, T> extends StartLimits {
  /**
   * Acquires under a new identity. Resolves to a lease, to a loss that calls for another attempt,
   * or to any other value if the lock is unavailable.
   */
  readonly acquire: (timeoutMs: number) => Promise<A | LeaseLostError>
  /** Receives that result. A lease was checked in the same synchronous step. */
  readonly start: (result: A) => T | PromiseLike<T>
}

/**
 * Acquires, and starts user code only under a valid lease. A lease that was lost before it was used
 * is released without its minimum hold and acquired again, within the caller's timeout.
 */
export async function acquireAndStart<A, T>(
  runtime: Runtime,
  request: StartRequest<A, T>,
): Promise<T> {
  const call = new PendingStart(runtime, request)
  runtime.gate.expected += 1
  try {
    do {
      call.receive(await request.acquire(call.remainingMs))
      for (let wait = call.check(); wait !== undefined; wait = call.check()) await wait
    } while (call.mustRetry)
  } catch (error) {
    throw withCallerStack(call.fail(error))
  } finally {
    runtime.gate.expected -= 1
  }
  const started = request.start(call.result as A)
  // Awaiting a lease would let other code run before its caller does.
  return (started instanceof Promise ? await started : started) as T
}

const NONE: readonly KeepAlive[] = []

function leasesOf(result: unknown): readonly KeepAlive[] {
  if (result instanceof Lease) return [result.keepAlive]
  return result instanceof AllLease ? result.leases.map(({ keepAlive }) => keepAlive) : NONE
}

/** The state of one call, from its first attempt until its work starts. */
class PendingStart {
  result: unknown
  /** The timeout of the next attempt. */
  remainingMs: number
  mustRetry = false
  readonly #runtime: Runtime
  readonly #request: StartLimits
  readonly #deadline: number
  #leases: readonly KeepAlive[] = NONE
  #stage: 'outside' | 'entered' | 'caught up' = 'outside'
  #losses = 0
  /** The blocked time that those losses reported. */
  #blockedMs = 0
  /** The state of the process when the leases were last renewed for this start. */
  #renewedAt: { readonly started: number; readonly blockedMs: number } | undefined

  constructor(runtime: Runtime, request: StartLimits) {
    const { timeoutMs } = request
    this.#runtime = runtime
    this.#request = request
    this.remainingMs = timeoutMs
    const hasDeadline = timeoutMs > 0 && Number.isFinite(timeoutMs)
    this.#deadline = hasDeadline ? runtime.clock.now() + timeoutMs : Number.POSITIVE_INFINITY
  }

  receive(result: unknown): void {
    this.result = result
    this.mustRetry = false
    this.#renewedAt = undefined
    this.#leases = leasesOf(result)
    for (const lease of this.#leases) lease.markUnused()
  }

  /** Returns what to await before the next check, or nothing once the call can start or retry. */
  check(): Promise<void> | undefined {
    if (this.mustRetry) return undefined
    if (this.#leases === NONE) {
      return this.result instanceof LeaseLostError ? this.#retry(this.result) : undefined
    }
    const runtime = this.#runtime
    const { gate } = runtime
    const { signal, ticks = DIRECT_TICKS } = this.#request
    if (this.#stage === 'outside') {
      this.#stage = 'entered'
      const queued = gate.enter(signal)
      if (queued !== undefined) return queued
    }
    const now = runtime.clock.now()
    const hasWaited = this.#stage === 'caught up'
    if (!hasWaited && gate.isBehind(now)) {
      this.#stage = 'caught up'
      return gate.catchUp()
    }
    this.#stage = 'outside'
    gate.leave(ticks)
    if (hasWaited) signal?.throwIfAborted()
    return this.#checkLeases(now)
  }

  #checkLeases(now: number): Promise<void> | undefined {
    const runtime = this.#runtime
    const leases = this.#leases
    let needsRenewal = false
    for (const lease of leases) {
      // A grant that arrived just before `close({ finishMs })` is not running work yet.
      const closing = runtime.closingError(lease.entry.name, this.#request.outlastsDrain)
      if (closing !== undefined) throw closing
      const loss = lease.lossAt(now)
      if (loss !== undefined) return this.#retry(loss)
      needsRenewal ||= lease.needsRenewal(now)
    }
    if (needsRenewal && this.#mayRenew(now)) return this.#renew(now)
    for (const lease of leases) lease.start(now)
    runtime.waiters.start(leases)
    runtime.gate.started += 1
    return undefined
  }

  /** Releases what was not used, and returns the error for the caller. */
  fail(error: unknown): unknown {
    this.#discard()
    if (this.#losses === 0) return error
    // A retry had only the rest of the timeout, which may have been too short for any reply.
    const hadNoReply =
      error instanceof EngineError &&
      error.cause === undefined &&
      this.#runtime.clock.now() >= this.#deadline
    if (!hadNoReply && !(error instanceof AcquireTimeoutError)) return error
    const {
      lock,
      occupant,
      ahead,
      recovery,
      deadlock,
      blockedMs = 0,
    } = error as Partial<AcquireTimeoutError>
    const details = { occupant, ahead, recovery, deadlock, blockedMs: blockedMs + this.#blockedMs }
    return new AcquireTimeoutError(lock as string, this.#request.timeoutMs, details)
  }

  /** Renewing again helps if other callbacks used up the TTL, but not if the engine is slow. */
  #mayRenew(now: number): boolean {
    const { clock, gate } = this.#runtime
    const last = this.#renewedAt
    return gate.started !== last?.started && blockedTotal(clock, now) !== last?.blockedMs
  }

  /** Blocking work cannot renew later, so it must not start on the last part of its TTL. */
  async #renew(now: number): Promise<void> {
    const { clock, gate, scheduler } = this.#runtime
    this.#renewedAt = { started: gate.started, blockedMs: blockedTotal(clock, now) }
    await scheduler.renewNow(this.#leases, now)
    this.#request.signal?.throwIfAborted()
  }

  /** Prepares the next attempt, or rejects if time or attempts have run out. */
  async #retry(loss: LeaseLostError): Promise<void> {
    const runtime = this.#runtime
    const { timeoutMs } = this.#request
    this.#discard()
    this.mustRetry = true
    this.#losses += 1
    this.#blockedMs += loss.blockedMs
    if (timeoutMs > 0) {
      this.remainingMs = Math.ceil(this.#deadline - runtime.clock.now())
      if (this.remainingMs <= 0) throw new AcquireTimeoutError(loss.lock as string, timeoutMs, {})
      return
    }
    // Report the loss rather than contention, because no other holder was seen.
    if (this.#losses === MAX_UNUSED_GRANTS) throw loss
    // A call that does not wait would otherwise be refused because of its own unused grant.
    await waitAtMost(runtime.clock, runtime.background.settle(), runtime.requestTimeoutMs)
  }

  #discard(): void {
    for (const lease of this.#leases)
      this.#runtime.background.add(lease.entry.name, lease.discard())
    this.#leases = NONE
  }
}
