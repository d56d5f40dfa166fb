import { AcquireTimeoutError, EngineError, LeaseLostError, thrownHere } from '../contract/errors.ts'
import type { KeepAlive } from '../lease/keep-alive.ts'
import { Lease } from '../lease/lease.ts'
import type { Runtime } from '../lease/runtime.ts'
import { DIRECT_TICKS } from '../lease/start-gate.ts'
import { AllLease } from '../locks/all-lease.ts'
import { blockedTotal, waitAtMost } from '../timing/timeout.ts'
import { MAX_UNUSED_GRANTS } from './acquire.ts'

interface StartLimits {
  /** `Infinity` waits forever, 0 does not wait. */
  readonly timeoutMs: number
  readonly signal: AbortSignal | undefined
  /** See `StartGate.leave`. */
  readonly ticks?: number
}

/** A call that hands a lease to user code. */
export interface StartRequest<A, T> extends StartLimits {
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
export async function acquireAndStart<A, T>(
  core: Runtime,
  request: StartRequest<A, T>,
): Promise<T> {
  const call = new PendingStart(core, request)
  core.gate.expected += 1
  try {
    do {
      call.receive(await request.acquire(call.leftMs))
      for (let wait = call.check(); wait !== undefined; wait = call.check()) await wait
    } while (call.mustRetry)
  } catch (error) {
    throw thrownHere(call.fail(error))
  } finally {
    core.gate.expected -= 1
  }
  const started = request.start(call.answer as A)
  // Awaiting a lease would let other code run before its caller does.
  return (started instanceof Promise ? await started : started) as T
}

const NONE: readonly KeepAlive[] = []

function leasesOf(answer: unknown): readonly KeepAlive[] {
  if (answer instanceof Lease) return [answer.keepAlive]
  return answer instanceof AllLease ? answer.leases.map(({ keepAlive: tending }) => tending) : NONE
}

/** The state of one call, from its first attempt until its work starts. */
class PendingStart {
  answer: unknown
  /** The timeout of the next attempt. */
  leftMs: number
  mustRetry = false
  readonly #core: Runtime
  readonly #request: StartLimits
  readonly #until: number
  #leases: readonly KeepAlive[] = NONE
  #stage: 'outside' | 'entered' | 'caught up' = 'outside'
  #losses = 0
  /** The blocked time that those losses reported. */
  #blockedMs = 0
  /** The state of the process when the leases were last renewed for this start. */
  #renewedAt: { readonly started: number; readonly blockedMs: number } | undefined

  constructor(core: Runtime, request: StartLimits) {
    const { timeoutMs } = request
    this.#core = core
    this.#request = request
    this.leftMs = timeoutMs
    const hasDeadline = timeoutMs > 0 && Number.isFinite(timeoutMs)
    this.#until = hasDeadline ? core.clock.now() + timeoutMs : Number.POSITIVE_INFINITY
  }

  receive(answer: unknown): void {
    this.answer = answer
    this.mustRetry = false
    this.#renewedAt = undefined
    this.#leases = leasesOf(answer)
    for (const lease of this.#leases) lease.awaitStart()
  }

  /** Returns what to await before the next check, or nothing once the call can start or retry. */
  check(): Promise<void> | undefined {
    if (this.mustRetry) return undefined
    if (this.#leases === NONE)
      return this.answer instanceof LeaseLostError ? this.#retry(this.answer) : undefined
    const core = this.#core
    const { gate } = core
    const { signal, ticks = DIRECT_TICKS } = this.#request
    if (this.#stage === 'outside') {
      this.#stage = 'entered'
      const queued = gate.enter(signal)
      if (queued !== undefined) return queued
    }
    const now = core.clock.now()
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
    const core = this.#core
    const leases = this.#leases
    let isShort = false
    for (const lease of leases) {
      core.assertOpen(lease.place.name)
      const loss = lease.lossAt(now)
      if (loss !== undefined) return this.#retry(loss)
      isShort ||= lease.needsRenewal(now)
    }
    if (isShort && this.#mayRenew(now)) return this.#renew(now)
    for (const lease of leases) lease.start(now)
    core.gate.started += 1
    return undefined
  }

  /** Releases what was not used, and returns the error for the caller. */
  fail(error: unknown): unknown {
    this.#discard()
    if (this.#losses === 0) return error
    // A retry had only the rest of the timeout, which may have been too short for any reply.
    const isUnanswered =
      error instanceof EngineError &&
      error.cause === undefined &&
      this.#core.clock.now() >= this.#until
    if (!isUnanswered && !(error instanceof AcquireTimeoutError)) return error
    const { lock, occupant, ahead, blockedMs = 0 } = error as Partial<AcquireTimeoutError>
    const seen = { occupant, ahead, blockedMs: blockedMs + this.#blockedMs }
    return new AcquireTimeoutError(lock as string, this.#request.timeoutMs, seen)
  }

  /** Another renewal helps only if other callbacks used up the last, not if the engine is slow. */
  #mayRenew(now: number): boolean {
    const { clock, gate } = this.#core
    const last = this.#renewedAt
    return gate.started !== last?.started && blockedTotal(clock, now) !== last?.blockedMs
  }

  /** Blocking work cannot renew later, so it must not start on the last part of its TTL. */
  async #renew(now: number): Promise<void> {
    const { clock, gate, scheduler: renewal } = this.#core
    this.#renewedAt = { started: gate.started, blockedMs: blockedTotal(clock, now) }
    await renewal.renewNow(this.#leases, now)
    this.#request.signal?.throwIfAborted()
  }

  /** Prepares the next attempt, or rejects if there is to be none. */
  async #retry(loss: LeaseLostError): Promise<void> {
    const core = this.#core
    const { timeoutMs } = this.#request
    this.#discard()
    this.mustRetry = true
    this.#losses += 1
    this.#blockedMs += loss.blockedMs
    if (timeoutMs > 0) {
      this.leftMs = Math.ceil(this.#until - core.clock.now())
      if (this.leftMs <= 0) throw new AcquireTimeoutError(loss.lock as string, timeoutMs, {})
      return
    }
    // "Unavailable" would be untrue: no other holder was seen.
    if (this.#losses === MAX_UNUSED_GRANTS) throw loss
    // A call that does not wait would otherwise be refused because of its own unused grant.
    await waitAtMost(core.clock, core.settled(), core.requestTimeoutMs)
  }

  #discard(): void {
    for (const lease of this.#leases) this.#core.trackBackground(lease.discard())
    this.#leases = NONE
  }
}
