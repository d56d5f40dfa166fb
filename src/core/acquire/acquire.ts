import type { BacklogCall, BacklogSlot } from '../backpressure/backlog.ts'
import {
  overloadTimeout,
  type RequestLimiter,
  unsentError,
} from '../backpressure/request-limiter.ts'
import type {
  Absent,
  Claim,
  EntryStatus,
  Held,
  Occupant,
  QueueEntry,
  Recovery,
  Unknown,
  Waiting,
} from '../contract/engine.ts'
import {
  AcquireTimeoutError,
  closedError,
  EngineError,
  type EngineFailure,
  LeaseLostError,
  ReplicaError,
} from '../contract/errors.ts'
import type { Grant } from '../lease/grant.ts'
import { safeDeadline } from '../lease/keep-alive.ts'
import type { Lease } from '../lease/lease.ts'
import type { Runtime } from '../lease/runtime.ts'
import type { Participant, Schedule } from '../lease/scheduler.ts'
import type { AcquireTrace } from '../lease/traces.ts'
import { retryDelayMs } from '../timing/retry.ts'
import {
  blockedTotal,
  responsiveNow,
  SIGNIFICANT_BLOCK_SHARE,
  significantBlockMs,
  waitAtMost,
} from '../timing/timeout.ts'
import { onAbort } from '../util/abort.ts'
import { type AcquireRequest, type Caller, reportWaiting, startCall } from './caller.ts'
import { createClaim } from './claim.ts'

/** With `renew: false`, a pushed grant below this share of its TTL is renewed first. */
export const MIN_UNRENEWED_TTL_SHARE = 0.95

/** How many grants may expire unused before a call that does not wait gives up. */
export const MAX_UNUSED_GRANTS = 10

/** A task with more leases lists them only if it has to wait, so that a large `all` stays cheap. */
const MAX_EAGER_HOLDS = 8

/** A shared abort reason, which saves creating an error for every wait that ends. */
const SETTLED: Error = new Error('The call has ended')

/** The `Caller` or `Handover` behind an acquisition. It receives exactly one outcome. */
export interface AcquisitionListener {
  /** Set only while tracing has subscribers. */
  readonly trace: AcquireTrace | undefined
  /** Suppresses the events about waiting. */
  readonly isSilent?: boolean
  /** See `Participant.inCriticalSection`. */
  readonly inCriticalSection: boolean
  /** Whether the lease would renew automatically if it were granted now. */
  readonly renews: boolean
  /** Whether the granted entry has since been released. Omitted if no grant is ever kept. */
  isRelinquished?(entry: QueueEntry): boolean
  /** The release of the latest lease on this grant, once it has started. */
  readonly releasing: Promise<unknown> | undefined
  onGranted(grant: Grant): void
  onUnavailable(status: Absent): void
  /** Called once for each recovery pause that prevents the grant. It is not an outcome. */
  onRecovery(recovery: Recovery): void
  fail(reason: Error): void
}

/**
 * Queues an entry and waits for the grant. Resolves to `absent` only if `timeoutMs` is 0 and the
 * lock is unavailable. Rejects with the signal's reason, `AcquireTimeoutError`, `EngineError`,
 * `ShapeError` or `HOLDFAST_CLOSED`. A failed call removes its entry in the background.
 */
export function acquire(runtime: Runtime, request: AcquireRequest): Promise<Lease | Absent> {
  return startCall(runtime, request, (caller) => {
    const acquisition = new Acquisition(runtime, request, caller, caller.startedAt)
    if (caller.holds !== undefined) acquisition.nest(caller, caller.holds.length)
    acquisition.start()
  })
}

/** Drives one queue entry from its first claim until it is granted, refused or cancelled. */
export class Acquisition implements Participant, BacklogCall {
  entry: QueueEntry
  readonly leased = false
  schedule: Schedule | undefined
  readonly #runtime: Runtime
  readonly #request: AcquireRequest
  readonly #listener: AcquisitionListener
  readonly #wait: boolean
  readonly deadline: number
  #settled = false
  /** Whether `Admission` counts the call. One with a ticket already has a queue position. */
  readonly #needsAdmission: boolean
  /** Set during a burst. */
  #slot: BacklogSlot | undefined
  readonly #limiter: RequestLimiter
  /** Whether the first claim had to wait in this process. */
  #wasDelayed = false
  /** Whether a cancelled call of this process may still have an entry for the lock. */
  #followsCancellation = false
  #isQueued = false
  /** The caller, if its task holds other leases. */
  #nested: Caller | undefined
  /** Whether the claim only tries the lock, because the entry does not list those leases yet. */
  #isProbing = false
  #removeAbortListener: (() => void) | undefined
  /** The claim in flight. Cleanup waits for it, because the reply shows what to release. */
  #pendingClaim: Promise<void> | undefined
  /** The last claim failure with an unknown outcome: the engine may have stored the entry. */
  #ambiguousFailure: EngineError | undefined
  /** When grants started arriving already expired. */
  #expiredGrantsSince: number | undefined
  #grantedFence: number | undefined
  #waitController: AbortController | undefined
  #isWaitPending = false
  #lastWaiting: Waiting | undefined
  #occupant: Occupant | undefined
  #initialAhead: number | undefined
  #pause: { readonly endsAt: number; readonly scope: Recovery['scope'] } | undefined
  /** The time of the last reply, and the clock's total of blocked time at that point. */
  #repliedAt: number
  #blockedAtReply: number
  readonly #blockedAtStart: number
  /** Grants that expired, or may have, before this process could use them. */
  #unusedGrants = 0
  #hasReply = false
  #failures = 0
  #stalled = false
  #lastError: EngineError | undefined

  constructor(
    runtime: Runtime,
    request: AcquireRequest,
    listener: AcquisitionListener,
    startedAt: number = runtime.clock.now(),
  ) {
    this.#runtime = runtime
    this.#request = request
    this.entry = request.entry
    this.#listener = listener
    this.#wait = request.timeoutMs > 0
    this.#limiter = runtime.requests.limiterFor(request.entry.name)
    this.#needsAdmission = this.#wait && request.ticket === undefined && !listener.isSilent
    this.#repliedAt = startedAt
    this.#blockedAtStart = blockedTotal(runtime.clock, startedAt)
    this.#blockedAtReply = this.#blockedAtStart
    this.deadline = this.#wait ? startedAt + request.timeoutMs : Number.POSITIVE_INFINITY
  }

  get inCriticalSection(): boolean {
    return this.#listener.inCriticalSection
  }

  get throughOutages(): boolean {
    return this.#wait && this.#request.throughOutages === true
  }

  /** The recovery pause of the last reply, with the time that is left now. */
  get recovery(): Recovery | undefined {
    if (!this.#hasReply) return this.#slot?.backlog.status?.recovery
    if (this.#pause === undefined) return undefined
    const { endsAt, scope } = this.#pause
    return { remainingMs: Math.max(0, Math.round(endsAt - this.#runtime.clock.now())), scope }
  }

  /** Records the leases of the caller's task in the entry. Call it before `start`. */
  nest(caller: Caller, holds: number): void {
    this.#nested = caller
    this.#isProbing = holds > MAX_EAGER_HOLDS && this.#request.anyIdentity === true
    if (!this.#isProbing) this.entry = { ...this.entry, about: caller.describeWait() }
  }

  /** The identity changes, because a delayed cleanup of the probe must not end the next grant. */
  #endProbe(): void {
    const runtime = this.#runtime
    if (this.#ambiguousFailure) runtime.releaseInBackground(this.entry, { force: true })
    this.#isProbing = false
    const about = (this.#nested as Caller).describeWait()
    this.entry = { ...this.entry, identity: runtime.random.identity(), about }
  }

  start(): void {
    const { signal } = this.#request
    const runtime = this.#runtime
    this.#request.onStart?.(this)
    runtime.scheduler.add(this)
    if (this.#needsAdmission) this.#slot = runtime.admission.enter(this, this.#repliedAt)
    this.#followsCancellation = !this.#wait && runtime.background.has(this.entry.name)
    this.#removeAbortListener = signal && onAbort(signal, () => this.fail(signal.reason as Error))
    const slot = this.#slot
    this.#wasDelayed = slot?.isDeferred === true || this.#limiter.isFull
    if (slot?.isDeferred) slot.backlog.announce(slot)
    else this.onAdmitted(this.#repliedAt - this.#blockedAtStart)
  }

  /** Makes the first claim as soon as the limiter has room. */
  onAdmitted(startedAt: number): void {
    const limiter = this.#limiter
    if (limiter.isFull) limiter.enqueue(this.#claimFirst.bind(this, startedAt))
    else this.#claimFirst(startedAt)
  }

  #claimFirst(startedAt: number): void {
    if (this.#settled) return
    if (this.#wasDelayed) {
      // No grant can have been missed before now.
      this.#repliedAt = this.#runtime.clock.now()
      this.#blockedAtReply = blockedTotal(this.#runtime.clock, this.#repliedAt)
    }
    this.#pendingClaim = this.#claim(startedAt)
  }

  onContention({ ahead, occupant, recovery }: Waiting): void {
    this.#initialAhead = ahead
    this.#occupant = occupant
    this.#markQueued()
    this.#trackRecovery(recovery)
    if (this.#settled) return
    reportWaiting(this.#runtime, this.entry, this.#listener.trace, ahead, occupant)
  }

  /** The call has to wait, in the engine's queue or in a backlog. */
  #markQueued(): void {
    if (this.#isQueued) return
    this.#isQueued = true
    const nested = this.#nested
    nested?.watch(
      (stallMs) => {
        if (this.#lastWaiting !== undefined) return this.entry
        this.#slot?.backlog.promote(this.#slot, stallMs, () => nested.describeWait())
        return undefined
      },
      (error) => this.fail(error),
    )
    this.#request.onQueued?.()
  }

  onStatus(status: EntryStatus | Unknown): void {
    if (status.state === 'unknown') return this.#onPollFailure(status.error)
    this.#handleReply(status, false)
  }

  #handleReply(status: EntryStatus, isClaimReply: boolean): void {
    const now = this.#runtime.clock.now()
    const mustRestart = status.state !== 'held' && this.#mayBlockItself(status, isClaimReply, now)
    const blockedMs = this.#blockedSinceReply(now)
    this.#hasReply = true
    this.#repliedAt = now
    this.#blockedAtReply += blockedMs
    this.#failures = 0
    this.#slot?.backlog.onReply(now - this.#blockedAtReply)
    this.#emitResumed()
    if (mustRestart) {
      this.#unusedGrants += 1
      return this.#restart()
    }
    // A poll for an entry that no longer exists says nothing about a pause.
    if (status.state === 'waiting' || (status.state === 'absent' && isClaimReply)) {
      this.#trackRecovery(status.recovery)
      // An event listener may have aborted the call.
      if (this.#settled) return
    }
    switch (status.state) {
      case 'held':
        return this.#onHeld(status, this.entry.ttlMs, now, blockedMs)
      case 'waiting':
        return this.#onWaiting(status, now)
      case 'absent':
        this.#occupant = status.occupant ?? this.#occupant
        // A poll of an expired grant does not show that the lock is taken; only a claim does.
        if (!this.#wait && isClaimReply) return this.#onRefused(status)
        if (this.#isProbing) this.#endProbe()
        // The engine dropped the entry. Its ticket restores its position in the queue.
        return this.#claimAgain()
      default:
        status satisfies never
    }
  }

  /** The obstacle may be this process's own cancelled waiter, so try again once that is removed. */
  #onRefused(status: Absent): void {
    if (!this.#followsCancellation) return this.#settle(() => this.#listener.onUnavailable(status))
    const { background, clock, requestTimeoutMs } = this.#runtime
    this.#followsCancellation = false
    void waitAtMost(clock, background.settle(this.entry.name), requestTimeoutMs).then(() => {
      if (!this.#settled) this.#claimAgain()
    })
  }

  #trackRecovery(recovery: Recovery | undefined): void {
    const wasPaused = this.#pause !== undefined
    this.#pause = recovery && {
      endsAt: this.#runtime.clock.now() + recovery.remainingMs,
      scope: recovery.scope,
    }
    if (recovery === undefined || wasPaused || this.#settled) return
    // The last known holder was lost with the data.
    this.#occupant = undefined
    this.#listener.onRecovery(recovery)
  }

  #blockedSinceReply(now: number): number {
    return blockedTotal(this.#runtime.clock, now) - this.#blockedAtReply
  }

  /** Whether a minimum hold or lock delay keeps the lock taken after a grant expires. */
  get #hasCooldown(): boolean {
    return this.entry.minHoldMs > 0 || this.entry.lockDelayMs > 0
  }

  /** Whether the lock may be in the cooldown of a grant that expired before this call saw it. */
  #mayBlockItself({ state }: EntryStatus, isClaimReply: boolean, now: number): boolean {
    if (!this.#hasCooldown) return false
    if (!isClaimReply) return state === 'absent'
    const mayHaveMissedGrant =
      this.#ambiguousFailure !== undefined || this.#blockedSinceReply(now) > 0
    const mayHaveExpired = now - this.#repliedAt >= this.entry.grantTtlMs / 2
    return mayHaveMissedGrant && mayHaveExpired && this.#unusedGrants < MAX_UNUSED_GRANTS
  }

  /**
   * Clears the cooldown of an unused grant, then claims again. The new claim has a new identity,
   * because a delayed copy of the release must not end the next grant.
   */
  #restart(): void {
    // The reply to a claim in flight decides what happens next.
    this.#pendingClaim ??= this.#replaceEntry()
  }

  async #replaceEntry(): Promise<void> {
    const runtime = this.#runtime
    const unused = this.entry
    this.entry = { ...unused, identity: runtime.random.identity() }
    this.#ambiguousFailure = undefined
    this.#waitController?.abort(SETTLED)
    this.#waitController = undefined
    runtime.scheduler.reset(this)
    try {
      const release = (): Promise<boolean> => runtime.engine.release(unused, { force: true })
      await runtime.requests.release(release, unused.name, this.deadline)
    } catch (error) {
      runtime.releaseInBackground(unused, { force: true })
      // A waiter is granted the lock when that release gets through.
      if (!this.#wait) return this.fail(error as Error)
    }
    if (!this.#settled) await this.#claim()
  }

  expire(): void {
    this.fail(this.timeoutError(this.#request.totalTimeoutMs ?? this.#request.timeoutMs))
  }

  /** Blames the engine if it never replied; otherwise contention, a pause or a blocked loop. */
  timeoutError(
    timeoutMs: number,
    blockedAtStart: number = this.#blockedAtStart,
    call: object = this.#listener,
  ): Error {
    const blockedMs = significantBlockMs(this.#runtime.clock, blockedAtStart, timeoutMs)
    const failure = this.#isUnsent ? this.#slot?.backlog.failure : undefined
    if (failure) return unsentError({ operation: 'acquire', lock: this.entry.name }, failure)
    const isContended = this.#hasReply || this.#initialAhead !== undefined
    if (!isContended && (blockedMs === 0 || this.#lastError !== undefined)) {
      return this.#lastError ?? this.#noReplyError(timeoutMs)
    }
    const ahead = this.#lastWaiting?.ahead ?? this.#initialAhead
    const deadlock = this.#runtime.deadlocks.deadlockOf(call)
    const details = {
      occupant: this.#occupant,
      ahead,
      deadlock,
      blockedMs,
      recovery: this.recovery,
    }
    return new AcquireTimeoutError(this.entry.name, timeoutMs, details)
  }

  get #isUnsent(): boolean {
    return this.#pendingClaim === undefined && !this.#hasReply
  }

  /** Overload, if the call mostly waited in this process while the engine served earlier ones. */
  #noReplyError(timeoutMs: number): EngineError {
    const { clock, engine } = this.#runtime
    const halfTime = responsiveNow(clock) - timeoutMs / 2
    const wasSentLate = this.#isUnsent || this.#repliedAt - this.#blockedAtReply > halfTime
    const servedAt = Math.max(this.#limiter.advancedAt, this.#slot?.backlog.repliedAt ?? halfTime)
    const outcome = this.#isUnsent ? 'none' : 'unknown'
    if (!wasSentLate || servedAt <= halfTime) {
      const to = this.#isUnsent ? ' to earlier requests' : ''
      return this.#engineError(`no reply${to} within timeoutMs (${timeoutMs} ms)`, {
        outcome,
        transient: true,
      })
    }
    return overloadTimeout(engine.name, this.entry.name, timeoutMs, outcome)
  }

  async shutdown(): Promise<void> {
    this.fail(closedError(this.entry.name))
    await this.#pendingClaim
  }

  #claimAgain(): void {
    this.#pendingClaim ??= this.#claim()
  }

  /** Sends the claim, retrying transient failures. Never rejects. See `Requests.retry`. */
  #claim(startedAt: number = responsiveNow(this.#runtime.clock)): Promise<void> {
    const runtime = this.#runtime
    const ticket = this.#lastWaiting?.ticket ?? this.#request.ticket ?? this.#slot?.ticket
    const { identity, fence } = this.entry
    const queued = this.#wait ? (status: Waiting) => this.#onQueued(status) : undefined
    const wait = this.#wait && !this.#isProbing
    const options = { wait, ticket, identity, fence, queued, isOver: () => this.#settled }
    const claim = createClaim(this.entry, options)
    const send = (): Promise<EntryStatus> => this.#sendClaim(claim)
    const info = { operation: 'acquire', lock: claim.name }
    const onReply = (status: EntryStatus): void => this.#onClaimReply(status)
    // Not async, because this runs for every call and a suspended function is large.
    return this.#limiter.send(send, info).then(onReply, (error: unknown) =>
      runtime.requests
        .retry(error, send, startedAt, {
          ...info,
          deadline: this.deadline,
          retryForMs: this.throughOutages ? Number.POSITIVE_INFINITY : runtime.requestTimeoutMs,
          onFailure: (failure) => this.#onClaimFailure(failure),
        })
        .then(onReply, (failure: unknown) => this.#onClaimError(failure)),
    )
  }

  #onClaimReply(status: EntryStatus): void {
    this.#pendingClaim = undefined
    try {
      if (!this.#settled) this.#handleReply(status, true)
      else if (status.state !== 'absent') this.#cleanUp(status)
    } catch (error) {
      // A custom engine may reply with anything.
      this.#onClaimError(error)
    }
  }

  #onClaimError(error: unknown): void {
    this.#pendingClaim = undefined
    if (this.#settled && this.#mayBeStored) this.#cleanUp()
    this.fail(this.#overallError(error as Error))
  }

  /**
   * Removes the entry of a settled call, unless a lease is using it. A notification can deliver the
   * grant before a claim runs. If that lease is already released, the claim took the lock again.
   */
  #cleanUp(status?: EntryStatus): void {
    // The caller never received a lease, so no cooldown applies.
    if (this.#grantedFence === undefined) {
      return this.#runtime.releaseInBackground(this.entry, { force: true })
    }
    const isSameGrant = status?.state === 'held' && status.fence === this.#grantedFence
    if (isSameGrant || this.#listener.isRelinquished?.(this.entry) === false) return
    // If this overtook the holder's own release, that one would report the lease as lost.
    const released = Promise.allSettled([this.#listener.releasing])
    this.#runtime.background.add(
      this.entry.name,
      released.then(() => this.#runtime.releaseInBackground(this.entry)),
    )
  }

  /** Keeps the outcome `unknown` if an earlier attempt may have run, even if the last did not. */
  #overallError(error: Error): Error {
    const ambiguous = this.#ambiguousFailure
    if (!ambiguous || !(error instanceof EngineError) || error.outcome === 'unknown') return error
    // Prefer a specific error: a QuorumError carries the votes of the nodes.
    if (ambiguous.code !== 'HOLDFAST_ENGINE_FAILED') return ambiguous
    return this.#engineError(
      'earlier requests received no reply, and the last one failed; check the server',
      { transient: error.transient },
    )
  }

  #sendClaim(claim: Claim): Promise<EntryStatus> {
    if (this.#settled)
      throw this.#engineError('the call ended before it was sent', { outcome: 'none' })
    return this.#runtime.engine.acquire(claim)
  }

  /** Lets a timeout that precedes the reply be reported as contention, not as an outage. */
  #onQueued(status: Waiting): void {
    this.#hasReply = true
    this.#trackRecovery(status.recovery)
    this.#occupant = status.occupant
    this.#initialAhead = status.ahead
  }

  #onClaimFailure(error: EngineError): void {
    this.#lastError = error
    if (error.outcome === 'unknown') this.#ambiguousFailure = error
    if (!error.transient) return
    this.#emitStalled(error)
    this.#slot?.backlog.onFailure(error)
  }

  #emitStalled(error: EngineError): void {
    if (this.#stalled || this.#settled || !this.#wait || this.#listener.isSilent) return
    this.#stalled = true
    const { name, identity } = this.entry
    this.#runtime.events.emit('stalled', { name, identity, error })
  }

  #emitResumed(): void {
    if (!this.#stalled) return
    this.#stalled = false
    const { name, identity } = this.entry
    this.#runtime.events.emit('resumed', { name, identity })
  }

  /** `blockedMs` is how long the event loop was blocked while the grant was in transit. */
  #onHeld(held: Held, ttlMs: number, now: number, blockedMs: number): void {
    const { fence } = held
    const validUntil = safeDeadline(held, ttlMs)
    if (validUntil <= now) {
      const wasBlocked = blockedMs >= ttlMs * SIGNIFICANT_BLOCK_SHARE
      return this.#onExpiredGrant(fence, now, wasBlocked ? blockedMs : 0)
    }
    this.#grantedFence = fence
    const grant: Grant = { entry: this.entry, fence, validUntil, now, blockedMs }
    this.#settle(() => this.#listener.onGranted(grant))
    if (this.#pendingClaim) this.#runtime.background.add(this.entry.name, this.#pendingClaim)
  }

  #onExpiredGrant(fence: number, now: number, blockedMs: number): void {
    const { scheduler, requestTimeoutMs } = this.#runtime
    this.#pause = undefined
    if (blockedMs > 0) {
      this.#expiredGrantsSince = undefined
      if (!this.#wait && ++this.#unusedGrants >= MAX_UNUSED_GRANTS) {
        return this.fail(
          new LeaseLostError(this.entry.name, fence, 'expired', undefined, blockedMs),
        )
      }
    } else {
      this.#expiredGrantsSince ??= now
      if (now >= this.#expiredGrantsSince + requestTimeoutMs) {
        return this.fail(this.#engineError('replies take longer than the lease lasts; raise ttlMs'))
      }
    }
    if (this.#hasCooldown) this.#restart()
    // The engine may still have the grant, in which case a renewal recovers it.
    else scheduler.schedule(this, 0)
  }

  #onWaiting(waiting: Waiting, now: number): void {
    const { scheduler } = this.#runtime
    this.#expiredGrantsSince = undefined
    const moved = this.#lastWaiting?.ahead !== waiting.ahead
    this.#markQueued()
    this.#lastWaiting = waiting
    // Not every poll names the holder, and the last known one is stale once the queue advances.
    this.#occupant = waiting.occupant ?? (moved ? undefined : this.#occupant)
    if (moved && !this.#listener.isSilent) {
      reportWaiting(this.#runtime, this.entry, this.#listener.trace, waiting.ahead, this.#occupant)
    }
    const keepAliveMs = this.entry.waitTtlMs / 3
    if (waiting.lookMs < keepAliveMs) scheduler.schedule(this, waiting.lookMs, 0, now)
    else scheduler.schedule(this, keepAliveMs, keepAliveMs / 2, now)
    if (this.#waitController === undefined) void this.#listen()
    if (!this.#settled) this.#slot?.backlog.onWaiting(this.#slot, waiting, now)
  }

  /** Receives notifications until the call settles. */
  async #listen(): Promise<void> {
    const { clock, controllers, engine, scheduler } = this.#runtime
    const controller = controllers.take()
    this.#waitController = controller
    try {
      while (!this.#settled && this.#waitController === controller) {
        this.#isWaitPending = true
        const status = await engine.wait(this.entry, controller.signal)
        // The entry was replaced, so this notification is for its old identity.
        if (this.#waitController !== controller) return
        this.#isWaitPending = false
        if (this.#settled) break
        const now = clock.now()
        if (status.state === 'held' && this.#hasEnoughTtl(status, now)) {
          // A pushed grant lasts for grantTtlMs, but one from a poll lasts for the full TTL.
          const ttlMs = Math.max(this.entry.grantTtlMs, status.deadline - now)
          this.#onHeld(status, ttlMs, now, this.#blockedSinceReply(now))
        } else {
          scheduler.pollNow(this)
        }
      }
      controllers.recycle(controller)
    } catch {
      if (this.#waitController !== controller) return
      // Polling continues, and the next `waiting` reply restarts this loop.
      this.#isWaitPending = false
      this.#waitController = undefined
    }
  }

  /**
   * A pushed grant may have less than its full TTL left. Automatic renewal makes up for that;
   * without it, a poll has to extend the grant before it is handed out.
   */
  #hasEnoughTtl({ deadline }: Held, now: number): boolean {
    return this.#listener.renews || deadline - now > this.entry.grantTtlMs * MIN_UNRENEWED_TTL_SHARE
  }

  /**
   * Polls again with backoff, until the entry must have expired and `requestTimeoutMs` has passed
   * on top of that. With `throughOutages`, transient failures have no such limit.
   */
  #onPollFailure(error: EngineError): void {
    const { clock, random, scheduler, requestTimeoutMs } = this.#runtime
    this.#lastError = error
    // The grant reached too few replicas. Release it instead of holding it through retries.
    if (error instanceof ReplicaError) return this.fail(error)
    this.#failures++
    this.#emitStalled(error)
    this.#slot?.backlog.onFailure(error)
    const maxOutageMs = this.entry.waitTtlMs + requestTimeoutMs
    const retriesForever = this.throughOutages && error.transient
    const now = clock.now()
    const outageMs = now - this.#repliedAt - this.#blockedSinceReply(now)
    if (!retriesForever && outageMs > maxOutageMs) return this.fail(this.#pollError(error))
    scheduler.schedule(this, retryDelayMs(this.#failures, random))
  }

  /** The error of a batch of polls names no lock. */
  #pollError(error: EngineError): EngineError {
    if (error.lock !== undefined || error.code !== 'HOLDFAST_ENGINE_FAILED') return error
    const problem = `its queue entry could not be renewed (${error.message.replace(/\.$/, '')})`
    return this.#engineError(problem, { outcome: 'none', transient: error.transient })
  }

  fail(reason: Error): void {
    if (this.#settled) return
    this.#settle(() => this.#listener.fail(reason))
    // A claim in flight cleans up when its reply arrives.
    if (this.#pendingClaim) this.#runtime.background.add(this.entry.name, this.#pendingClaim)
    else if (this.#mayBeStored) this.#cleanUp()
  }

  /** Whether the engine may have stored the entry. */
  get #mayBeStored(): boolean {
    return this.#hasReply || this.#ambiguousFailure !== undefined
  }

  #settle(notify: () => void): void {
    this.#settled = true
    this.#runtime.scheduler.remove(this)
    if (this.#needsAdmission) this.#runtime.admission.leave(this.#slot)
    this.#removeAbortListener?.()
    notify()
    if (this.#isWaitPending) this.#waitController?.abort(SETTLED)
  }

  #engineError(
    problem: string,
    { outcome = 'unknown', transient = false }: Partial<EngineFailure> = {},
  ): EngineError {
    return new EngineError({
      engine: this.#runtime.engine.name,
      operation: 'acquire',
      outcome,
      transient,
      problem,
      lock: this.entry.name,
      cause: this.#lastError,
    })
  }
}
