import type { BacklogCall, BacklogSlot } from '../backpressure/backlog.ts'
import type {
  Absent,
  EntryStatus,
  Held,
  QueueEntry,
  Recovery,
  Waiting,
} from '../contract/engine.ts'
import type { EngineError } from '../contract/errors.ts'
import type { Grant } from '../lease/grant.ts'
import { safeDeadline } from '../lease/keep-alive.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { responsiveNow, waitAtMost } from '../timing/timeout.ts'
import { createClaim } from './claim.ts'
import type { NestedCall } from './nested-call.ts'
import { PendingClaim } from './pending-claim.ts'
import { Progress, type ProgressListener } from './progress.ts'
import type { AcquireRequest } from './request.ts'
import { type TimedCall, timeoutError } from './timeout-error.ts'
import { UnusedGrants } from './unused-grants.ts'
import { type QueueListener, queuedOutageMs, Waiter } from './waiter.ts'

/** The call behind an acquisition. It receives exactly one outcome, unless it withdraws. */
export interface AcquisitionListener extends ProgressListener, TimedCall {
  readonly startedAt: number
  readonly deadline: number
  /** Whether the lease would renew automatically if it were granted now. */
  readonly renews: boolean
  onGranted(grant: Grant): void
  onUnavailable(status: Absent): void
  fail(reason: Error): void
}

/** Only the current phase talks to the engine. See "Phases" in docs/internals/core.md. */
type Phase =
  /** Backpressure may hold back the first claim. */
  | { readonly name: 'unsent' }
  | PendingClaim
  | Waiter
  /** An earlier entry of this process is being removed, to make way for the next claim. */
  | { readonly name: 'clearing' }
  | { readonly name: 'settled' }

const UNSENT: Phase = { name: 'unsent' }
const CLEARING: Phase = { name: 'clearing' }
const SETTLED: Phase = { name: 'settled' }

/** Drives one queue entry from its first claim until it is granted, refused or cancelled. */
export class Acquisition implements BacklogCall, QueueListener {
  entry: QueueEntry
  /** Changes if another call inherits the entry. */
  listener: AcquisitionListener
  readonly throughOutages: boolean
  readonly #runtime: Runtime
  readonly #waits: boolean
  readonly #ticket: number | undefined
  readonly #onNoResult: AcquireRequest['onNoResult']
  /** Whether `Admission` counts the call. One with a ticket already has a queue position. */
  readonly #needsAdmission: boolean
  #phase: Phase = UNSENT
  /** Set if the call is part of a burst. */
  #slot: BacklogSlot | undefined
  /** These two are created on first use, which an uncontended call never reaches. */
  #knownProgress: Progress | undefined
  #unusedGrants: UnusedGrants | undefined

  constructor(runtime: Runtime, request: AcquireRequest, listener: AcquisitionListener) {
    this.#runtime = runtime
    this.listener = listener
    this.#waits = request.timeoutMs > 0
    this.#ticket = request.ticket
    this.#onNoResult = request.onNoResult
    this.#needsAdmission = this.#waits && request.ticket === undefined
    this.entry = listener.nested?.firstEntry ?? request.entry
    this.throughOutages = this.#waits && request.throughOutages === true
  }

  get isSettled(): boolean {
    return this.#phase === SETTLED
  }

  /** Whether the call knows that the lock is contended. */
  get isWaiting(): boolean {
    return this.#knownProgress?.isQueued === true
  }

  /** Whether the call has an entry, or has sent its claim without a failure so far. */
  get isInQueue(): boolean {
    const phase = this.#phase
    return phase.name === 'queued' || (phase.name === 'claiming' && !phase.hasFailed)
  }

  get deadline(): number {
    return this.listener.deadline
  }

  get renews(): boolean {
    return this.listener.renews
  }

  /** The recovery pause that delays the call, with the time that is left now. */
  get #recovery(): Recovery | undefined {
    const progress = this.#knownProgress
    return progress?.hasReply ? progress.recovery : this.#slot?.backlog.status?.recovery
  }

  get #progress(): Progress {
    this.#knownProgress ??= new Progress(this.#runtime, this)
    return this.#knownProgress
  }

  start(): void {
    const { startedAt } = this.listener
    const { admission, clock, requests } = this.#runtime
    const slot = this.#needsAdmission ? admission.enter(this, startedAt) : undefined
    this.#slot = slot
    if (slot?.isDeferred) slot.backlog.announce(slot)
    else if (!requests.limiterFor(this.entry.name).isFull) this.#claim(startedAt)
    else this.onAdmitted(responsiveNow(clock, startedAt))
  }

  /** Makes a delayed first claim as soon as the limiter has room. */
  onAdmitted(startedAt: number): void {
    const limiter = this.#runtime.requests.limiterFor(this.entry.name)
    const claim = (): void => this.#claim(this.#runtime.clock.now(), startedAt)
    if (limiter.isFull) limiter.enqueue(claim)
    else claim()
  }

  /** Enters `claiming`. A ticket from an earlier reply restores the position in the queue. */
  #claim(now: number, startedAt?: number): void {
    if (this.#phase === SETTLED) return
    const { entry } = this
    const progress = this.#knownProgress
    const onStored = (status: Waiting): void => {
      phase.mayBeStored = true
      this.#progress.onStored(status)
    }
    const claim = createClaim(entry, {
      wait: this.#waits && !this.listener.nested?.isProbe(entry),
      ticket: progress?.waiting?.ticket ?? this.#ticket ?? this.#slot?.ticket,
      identity: entry.identity,
      fence: entry.fence,
      queued: this.#waits ? onStored : undefined,
      isOver: () => this.#phase === SETTLED,
      checksResult: this.#onNoResult !== undefined,
    })
    const phase = new PendingClaim(this.#runtime, this, now)
    phase.mayBeStored = progress?.hasReply === true
    phase.followsCancellation =
      !this.#waits && this.#phase === UNSENT && this.#runtime.background.has(entry.name)
    this.#enter(phase)
    const { requestTimeoutMs } = this.#runtime
    // A call that has waited in a backlog outlasts an outage like one that has an entry.
    const hasWaited = progress?.ahead !== undefined
    const retryForMs = hasWaited ? queuedOutageMs(this.#runtime, entry) : requestTimeoutMs
    phase.send(claim, retryForMs, startedAt)
  }

  /** Handles the reply to a claim or a poll. Any event may have a listener that aborts the call. */
  onReply(status: EntryStatus, now: number, blockedMs: number): void {
    const claim = this.#phase.name === 'claiming' ? this.#phase : undefined
    this.#slot?.backlog.onReply(responsiveNow(this.#runtime.clock, now))
    if (status.state === 'held') {
      this.#knownProgress?.onReply()
      return this.onHeld(status, this.entry.ttlMs, now, blockedMs)
    }
    const progress = this.#progress
    progress.onReply()
    if (hasCooldown(this.entry) && (claim !== undefined || status.state === 'absent')) {
      // The obstacle may be the cooldown of this call's own grant.
      this.#unusedGrants ??= new UnusedGrants()
      if (this.#unusedGrants.mayHaveMissed(this.entry, claim, now, blockedMs))
        return this.#restart()
    }
    // A poll for an entry that no longer exists says nothing about a pause.
    if (claim !== undefined || status.state === 'waiting') progress.onRecovery(status.recovery)
    if (this.#phase === SETTLED) return
    if (status.state === 'waiting') this.#onWaiting(status, now)
    else if (status.state === 'absent') this.#onAbsent(status, claim, now)
  }

  /** `blockedMs` is how long the event loop was blocked while the grant was in transit. */
  onHeld(held: Held, ttlMs: number, now: number, blockedMs: number): void {
    if (this.#phase === SETTLED) return
    const { entry } = this
    const { fence } = held
    const validUntil = safeDeadline(held, ttlMs)
    if (validUntil > now) {
      this.#settle()
      if (held.hasNoResult) this.#onNoResult?.()
      return this.listener.onGranted({ entry, fence, validUntil, now, blockedMs })
    }
    this.#progress.hasReply = true
    this.#progress.onRecovery(undefined)
    this.#unusedGrants ??= new UnusedGrants()
    const grant = { lock: entry.name, fence, ttlMs, blockedMs, waits: this.#waits }
    const error = this.#unusedGrants.onExpired(this.#runtime, grant)
    if (error !== undefined) this.fail(error)
    else if (hasCooldown(entry)) this.#restart()
    else this.#queue(now).recover()
  }

  #onWaiting(status: Waiting, now: number): void {
    const waiter = this.#queue(now)
    if (this.#unusedGrants !== undefined) this.#unusedGrants.expiredSince = undefined
    this.#progress.onWaiting(status)
    if (this.#phase === SETTLED) return
    waiter.wait(status, now)
    this.#slot?.backlog.onWaiting(this.#slot, status, now)
  }

  #onAbsent(status: Absent, claim: PendingClaim | undefined, now: number): void {
    const runtime = this.#runtime
    const { entry } = this
    const { nested } = this.listener
    this.#progress.occupant = status.occupant ?? this.#progress.occupant
    if (nested?.isProbe(entry)) {
      if (claim?.ambiguousFailure) runtime.releaseInBackground(entry, { force: true })
      // The identity changes, because a delayed cleanup of the probe must not end the next grant.
      this.entry = { ...entry, identity: runtime.random.identity(), about: nested.about }
    }
    // The engine dropped the entry. Only the refusal of a claim shows that the lock is taken.
    if (this.#waits || claim === undefined) return this.#claim(now)
    if (claim.followsCancellation) {
      const { background, clock, requestTimeoutMs } = runtime
      this.#enter(CLEARING)
      const cleared = waitAtMost(clock, background.settle(entry.name), requestTimeoutMs)
      return void cleared.then(() => this.#claim(clock.now()))
    }
    this.#settle()
    this.listener.onUnavailable(status)
  }

  /**
   * Clears the cooldown of an unused grant, then claims again. The new claim has a new identity,
   * because a delayed copy of the release must not end the next grant.
   */
  #restart(): void {
    if (this.#phase === SETTLED) return
    const runtime = this.#runtime
    const unused = this.entry
    this.entry = { ...unused, identity: runtime.random.identity() }
    this.#enter(CLEARING)
    const release = (): Promise<boolean> => runtime.engine.release(unused, { force: true })
    const claim = (): void => this.#claim(runtime.clock.now())
    const onError = (error: unknown): void => {
      runtime.releaseInBackground(unused, { force: true })
      // A waiter is granted the lock when that release gets through.
      if (this.#waits) claim()
      else this.fail(error as Error)
    }
    const released = runtime.requests.release(release, unused.name, this.deadline)
    runtime.background.add(unused.name, released.then(claim, onError))
  }

  /** Enters `queued`, unless that is the phase already. */
  #queue(now: number): Waiter {
    if (this.#phase.name === 'queued') return this.#phase
    const waiter = new Waiter(this.#runtime, this.entry, this, now)
    this.#enter(waiter)
    return waiter
  }

  fail(reason: Error): void {
    const phase = this.#phase
    if (phase === SETTLED) return
    this.#settle()
    this.listener.fail(reason)
    // The entry may have a grant, which must not pass the deferred call that is about to claim.
    const refilling = phase.name === 'queued' ? this.#slot?.backlog.refilling : undefined
    if (refilling === undefined) return this.#removeEntry(phase)
    this.#runtime.background.add(
      this.entry.name,
      refilling.then(() => this.#removeEntry(phase)),
    )
  }

  /** Ends without an outcome, because the call has received a grant or an entry from a local call. */
  withdraw(): void {
    const phase = this.#phase
    this.#settle()
    this.#removeEntry(phase)
  }

  /** The entry never gave its caller a lease, so no cooldown applies. */
  #removeEntry(phase: Phase): void {
    if (phase.name === 'queued') this.#runtime.releaseInBackground(phase.entry, { force: true })
    else if (phase.name === 'claiming') phase.cancel()
  }

  #settle(): void {
    this.#enter(SETTLED)
    if (this.#needsAdmission) this.#runtime.admission.leave(this.#slot)
  }

  #enter(next: Phase): void {
    const previous = this.#phase
    this.#phase = next
    if (previous.name === 'queued') previous.stop()
  }

  onFailure(error: EngineError): void {
    this.#progress.lastError = error
    if (!error.transient && this.#phase.name !== 'queued') return
    if (this.#waits) this.#progress.onStall(error)
    this.#slot?.backlog.onFailure(error)
  }

  onContention(status: Waiting): void {
    this.#progress.onContention(status)
  }

  /** See `NestedWait.publish`. */
  publish(stallMs: number): QueueEntry | undefined {
    const { nested } = this.listener
    if (this.#progress.waiting !== undefined) return this.entry
    this.#slot?.backlog.promote(this.#slot, stallMs, () => (nested as NestedCall).about)
    return undefined
  }

  timeoutError(timeoutMs: number): Error {
    const phase = this.#phase
    const deferred = this.#slot?.backlog.statusOf(this.#slot)
    if (deferred !== undefined) {
      this.#progress.ahead = deferred.ahead
      this.#progress.occupant = deferred.occupant
    }
    return timeoutError(this.#runtime, this.listener, timeoutMs, {
      progress: this.#progress,
      backlog: this.#slot?.backlog,
      recovery: this.#recovery,
      sentAt: phase.name === 'claiming' ? phase.sentAt - phase.blockedBefore : undefined,
    })
  }
}

/** Whether a minimum hold or lock delay keeps the lock taken after a grant expires. */
function hasCooldown({ minHoldMs, lockDelayMs }: QueueEntry): boolean {
  return minHoldMs > 0 || lockDelayMs > 0
}
