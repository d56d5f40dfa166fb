import type {
  Absent,
  Claim,
  EntryStatus,
  Held,
  Occupant,
  QueueEntry,
  Unknown,
  Waiting,
} from '../contract/engine.ts'
import {
  AcquireTimeoutError,
  closedError,
  EngineError,
  LeaseLostError,
  ReplicaError,
} from '../contract/errors.ts'
import type { Grant } from '../lease/grant.ts'
import { trustedUntil } from '../lease/keep-alive.ts'
import type { Lease } from '../lease/lease.ts'
import type { Runtime } from '../lease/runtime.ts'
import type { Schedule, Tended } from '../lease/scheduler.ts'
import type { AcquireTrace } from '../lease/traces.ts'
import { retryDelayMs } from '../timing/retry.ts'
import { BLAME_SHARE, blameFor, blockedTotal, responsiveNow } from '../timing/timeout.ts'
import { onAbort } from '../util/abort.ts'
import { call, type Request } from './caller.ts'
import { claimOf } from './claim.ts'

/** Share of its ttl that a lease without renewals has at least when it is handed out. */
export const LEAST_WHOLE = 0.95

/** How many grants may expire unused before a call that does not wait gives up. */
export const MAX_UNUSED_GRANTS = 10

/** The reason of every abort that ends a wait: without one, each abort would make an error. */
const SETTLED: Error = new Error('The call is over')

/** The caller, or a handover, that asked for a place. It is told one end of the request. */
export interface AcquisitionListener {
  /** What watchers outside see of the call; absent while nobody watches. */
  readonly trace: AcquireTrace | undefined
  /** See `Tended.working`. */
  readonly working: boolean
  /** Whether the lease that would be made of a grant now renews itself. */
  readonly renews: boolean
  /** Whether what it was granted is given back, by itself or by whom it was passed on to. */
  hasReturned(place: QueueEntry): boolean
  /** The release of the last lease made of its grant, once that has begun. */
  readonly releasing: Promise<unknown> | undefined
  granted(grant: Grant): void
  absent(standing: Absent): void
  fail(reason: Error): void
}

/**
 * Takes a place and waits for its grant. Resolves to `absent` instead of a lease only when
 * `timeoutMs` is 0 and the lock is taken. Rejects with the signal's reason, `AcquireTimeoutError`,
 * `EngineError`, `ShapeError`, or `HOLDFAST_CLOSED`. Whatever the outcome, no place is left behind.
 */
export function acquire(core: Runtime, request: Request): Promise<Lease | Absent> {
  return call(core, request, (caller) => {
    new Acquisition(core, request, caller, caller.startedAt).start()
  })
}

/** One request for a place, from its first question to the engine to its only end. */
export class Acquisition implements Tended {
  place: QueueEntry
  readonly leased = false
  schedule: Schedule | undefined
  readonly #core: Runtime
  readonly #request: Request
  readonly #listener: AcquisitionListener
  readonly #wait: boolean
  readonly deadline: number
  #settled = false
  /** Stops listening to the caller's signal. */
  #stopListening: (() => void) | undefined
  /** An acquire request is under way; its answer decides what there is to clean up. */
  #joining: Promise<void> | undefined
  /** The last request that may have run without an answer: the engine may know the place. */
  #unanswered: EngineError | undefined
  /** Since when answers are grants that were over when they came. */
  #overdueSince: number | undefined
  /** The fence of the lease that was handed out. */
  #won: number | undefined
  #listening: AbortController | undefined
  /** The engine was asked for news and has not answered. */
  #awaiting = false
  #seen: Waiting | undefined
  #occupant: Occupant | undefined
  /** How many stood in front when the place joined the line. */
  #ahead: number | undefined
  /** The time of the last reply, and the clock's total of blocked time at that point. */
  #answeredAt: number
  #blockedAtAnswer: number
  readonly #blockedAtStart: number
  /** Grants that expired, or may have, before this process could use them. */
  #unusedGrants = 0
  #answered = false
  #failures = 0
  /** Watchers were told that the engine does not answer. */
  #stalled = false
  #lastError: EngineError | undefined

  constructor(
    core: Runtime,
    request: Request,
    listener: AcquisitionListener,
    startedAt: number = core.clock.now(),
  ) {
    this.#core = core
    this.#request = request
    this.place = request.place
    this.#listener = listener
    this.#wait = request.timeoutMs > 0
    this.#answeredAt = startedAt
    this.#blockedAtStart = blockedTotal(core.clock, startedAt)
    this.#blockedAtAnswer = this.#blockedAtStart
    this.deadline = this.#wait ? startedAt + request.timeoutMs : Number.POSITIVE_INFINITY
  }

  get working(): boolean {
    return this.#listener.working
  }

  start(): void {
    const { signal } = this.#request
    this.#core.scheduler.tend(this)
    this.#stopListening = signal && onAbort(signal, () => this.#fail(signal.reason as Error))
    this.#joining = this.#enter(this.#answeredAt)
  }

  stands(standing: EntryStatus | Unknown): void {
    if (standing.state === 'unknown') return this.#doubt(standing.error)
    this.#receive(standing, false)
  }

  /** Handles the reply to a claim or to a poll. */
  #receive(standing: EntryStatus, isOfClaim: boolean): void {
    const now = this.#core.clock.now()
    const isSuspect = standing.state !== 'held' && this.#mayBlockItself(standing, isOfClaim, now)
    const blockedMs = this.#blockedSinceAnswer(now)
    this.#answered = true
    this.#answeredAt = now
    this.#blockedAtAnswer += blockedMs
    this.#failures = 0
    this.#resume()
    if (isSuspect) {
      this.#unusedGrants += 1
      return this.#restart()
    }
    switch (standing.state) {
      case 'held':
        return this.#granted(standing, this.place.ttlMs, now, blockedMs)
      case 'waiting':
        return this.#waits(standing, now)
      case 'absent':
        this.#occupant = standing.occupant ?? this.#occupant
        // A look at a grant that came too late says nothing about who holds the lock.
        if (!this.#wait && isOfClaim) return this.#settle(() => this.#listener.absent(standing))
        // The line lost the place; the ticket brings it back where it stood.
        return this.#join()
      default:
        standing satisfies never
    }
  }

  #blockedSinceAnswer(now: number): number {
    return blockedTotal(this.#core.clock, now) - this.#blockedAtAnswer
  }

  /** Whether a grant keeps the lock taken after it has expired. */
  get #outlivesLease(): boolean {
    return this.place.minHoldMs > 0 || this.place.lockDelayMs > 0
  }

  /** Whether a grant that this call never saw may have expired and still keep the lock taken. */
  #mayBlockItself({ state }: EntryStatus, isOfClaim: boolean, now: number): boolean {
    if (!this.#outlivesLease) return false
    if (!isOfClaim) return state === 'absent'
    const wasOutOfTouch = this.#unanswered !== undefined || this.#blockedSinceAnswer(now) > 0
    const isLong = now - this.#answeredAt >= this.place.grantTtlMs / 2
    return wasOutOfTouch && isLong && this.#unusedGrants < MAX_UNUSED_GRANTS
  }

  /**
   * Clears the minimum hold and lock delay of an unused grant, then claims again. The new claim has
   * a new identity, because a delayed copy of the release must not end the next grant.
   */
  #restart(): void {
    // The reply to a claim in flight decides what happens next.
    this.#joining ??= this.#replacePlace()
  }

  async #replacePlace(): Promise<void> {
    const core = this.#core
    const unused = this.place
    this.place = { ...unused, identity: core.random.identity() }
    this.#unanswered = undefined
    this.#listening?.abort(SETTLED)
    this.#listening = undefined
    core.scheduler.reset(this)
    try {
      await core.withRetry(() => core.engine.release(unused, { force: true }), this.deadline)
    } catch (error) {
      core.releaseInBackground(unused, { force: true })
      // A waiter is granted the lock when that release gets through.
      if (!this.#wait) return this.#fail(error as Error)
    }
    if (!this.#settled) await this.#enter()
  }

  /** The time to wait is over. */
  expire(): void {
    this.#fail(this.overdue(this.#request.timeoutMs))
  }

  /** Why a caller that waited this long has no lease. */
  overdue(timeoutMs: number, blockedAtStart: number = this.#blockedAtStart): Error {
    const blockedMs = blameFor(this.#core.clock, blockedAtStart, timeoutMs)
    if (!this.#answered && (blockedMs === 0 || this.#lastError !== undefined)) {
      return this.#lastError ?? this.#silence(`no answer within timeoutMs (${timeoutMs} ms)`)
    }
    const ahead = this.#seen?.ahead ?? this.#ahead
    return new AcquireTimeoutError(this.place.name, timeoutMs, {
      occupant: this.#occupant,
      ahead,
      blockedMs,
    })
  }

  /** Nobody wants it any more. */
  giveUp(reason: Error): void {
    this.#fail(reason)
  }

  async shutdown(): Promise<void> {
    this.#fail(closedError(this.place.name))
    await this.#joining
  }

  #join(): void {
    this.#joining ??= this.#enter()
  }

  /** Never rejects. */
  async #enter(now?: number): Promise<void> {
    const core = this.#core
    const ticket = this.#seen?.ticket ?? this.#request.ticket
    const { identity, fence } = this.place
    const queued = this.#wait ? this.#queued : undefined
    const terms = { wait: this.#wait, ticket, identity, fence, queued, isOver: this.#isOver }
    const claim = claimOf(this.place, terms)
    try {
      const outlasts = this.#wait && this.#request.throughOutages === true
      const forMs = outlasts ? Number.POSITIVE_INFINITY : core.requestTimeoutMs
      const endsAt = responsiveNow(core.clock, now) + forMs
      let standing: EntryStatus
      try {
        standing = await this.#ask(claim)
      } catch (error) {
        const ask = (): Promise<EntryStatus> => this.#ask(claim)
        standing = await core.retryAfterFailure(
          error,
          ask,
          endsAt,
          this.deadline,
          this.#failed.bind(this),
        )
      }
      this.#joining = undefined
      if (!this.#settled) this.#receive(standing, true)
      else if (standing.state !== 'absent') this.#giveBack(standing)
    } catch (error) {
      this.#joining = undefined
      if (this.#settled && this.#mayBeKnown) this.#giveBack()
      this.#fail(this.#inAll(error as Error))
    }
  }

  /**
   * Leaves the place, unless the grant came by another way and a lease stands on it. Where that is
   * released by now, a request that ran after the release has taken the lock again, for nobody.
   */
  #giveBack(found?: EntryStatus): void {
    // What nobody was given has no minimum hold.
    if (this.#won === undefined) return this.#core.releaseInBackground(this.place, { force: true })
    const isSame = found?.state === 'held' && found.fence === this.#won
    if (isSame || !this.#listener.hasReturned(this.place)) return
    // If this overtook the holder's own release, that one would report the lease as lost.
    const released = Promise.allSettled([this.#listener.releasing])
    this.#core.trackBackground(released.then(() => this.#core.releaseInBackground(this.place)))
  }

  /** What is known of all requests: where the last one did not run, one before it may have. */
  #inAll(error: Error): Error {
    const unanswered = this.#unanswered
    if (!unanswered || !(error instanceof EngineError) || error.outcome === 'unknown') return error
    // Of a quorum it tells how the nodes voted.
    if (unanswered.code !== 'HOLDFAST_ENGINE_FAILED') return unanswered
    return this.#silence('requests stayed without an answer, and the last one failed')
  }

  #ask(claim: Claim): Promise<EntryStatus> {
    if (this.#settled) throw this.#silence('the call was over before it was sent', 'none')
    return this.#core.engine.acquire(claim)
  }

  /** A call whose time ends before the answer has learnt that the lock is taken. */
  readonly #queued = (standing: Waiting): void => {
    this.#answered = true
    this.#occupant = standing.occupant
    this.#ahead = standing.ahead
  }

  readonly #isOver = (): boolean => this.#settled

  #failed(error: EngineError): void {
    this.#lastError = error
    if (error.outcome === 'unknown') this.#unanswered = error
    if (error.transient) this.#stall(error)
  }

  #stall(error: EngineError): void {
    if (this.#stalled || this.#settled || !this.#wait) return
    this.#stalled = true
    const { name, identity } = this.place
    this.#core.events.emit('stalled', { name, identity, error })
  }

  #resume(): void {
    if (!this.#stalled) return
    this.#stalled = false
    const { name, identity } = this.place
    this.#core.events.emit('resumed', { name, identity })
  }

  /** `blockedMs` is how long the event loop was blocked while the grant was on its way. */
  #granted(held: Held, lifeMs: number, now: number, blockedMs: number): void {
    const core = this.#core
    const until = trustedUntil(held, lifeMs)
    if (until <= now)
      return this.#expiredOnArrival(held, now, blockedMs >= lifeMs * BLAME_SHARE ? blockedMs : 0)
    this.#won = held.fence
    this.#settle(() =>
      this.#listener.granted({ place: this.place, fence: held.fence, until, now, blockedMs }),
    )
    if (this.#joining !== undefined) core.trackBackground(this.#joining)
  }

  #expiredOnArrival({ fence }: Held, now: number, blockedMs: number): void {
    const { scheduler: renewal, requestTimeoutMs } = this.#core
    if (blockedMs > 0) {
      this.#overdueSince = undefined
      if (!this.#wait && ++this.#unusedGrants >= MAX_UNUSED_GRANTS) {
        return this.#fail(
          new LeaseLostError(this.place.name, fence, 'expired', undefined, blockedMs),
        )
      }
    } else {
      this.#overdueSince ??= now
      if (now >= this.#overdueSince + requestTimeoutMs) {
        return this.#fail(this.#silence('answers take longer than the lease (ttlMs) lasts'))
      }
    }
    if (this.#outlivesLease) this.#restart()
    // A renewal says whether the lease can still be had.
    else renewal.schedule(this, 0)
  }

  #waits(waiting: Waiting, now: number): void {
    const { events, scheduler: renewal, traces } = this.#core
    this.#overdueSince = undefined
    const moved = this.#seen?.ahead !== waiting.ahead
    if (this.#seen === undefined) this.#request.joined?.()
    this.#seen = waiting
    // The holder that was seen before the line moved has left; not every look names the next one.
    this.#occupant = waiting.occupant ?? (moved ? undefined : this.#occupant)
    if (moved) {
      const { trace } = this.#listener
      if (trace !== undefined) {
        trace.joinedAhead ??= waiting.ahead
        trace.ahead = waiting.ahead
        traces.waiting(trace)
      }
      if (events.heard('waiting')) {
        events.emit('waiting', {
          name: this.place.name,
          identity: this.place.identity,
          kind: this.place.shape.kind,
          permits: this.place.permits,
          ahead: waiting.ahead,
          occupant: this.#occupant,
        })
      }
    }
    const aliveMs = this.place.waitTtlMs / 3
    const soon = waiting.lookMs < aliveMs
    renewal.schedule(this, soon ? waiting.lookMs : aliveMs, soon ? 0 : aliveMs / 2, now)
    if (this.#listening === undefined) void this.#listen()
  }

  /** Waits for pushes for as long as the call waits. */
  async #listen(): Promise<void> {
    const { clock, controllers, engine, scheduler: renewal } = this.#core
    const listening = controllers.take()
    this.#listening = listening
    try {
      while (!this.#settled && this.#listening === listening) {
        this.#awaiting = true
        const news = await engine.wait(this.place, listening.signal)
        // This concerns an identity that was replaced meanwhile.
        if (this.#listening !== listening) return
        this.#awaiting = false
        if (this.#settled) break
        const now = clock.now()
        if (news.state === 'held' && this.#isWhole(news, now)) {
          // By push, or by a look, which grants for the whole ttl.
          const lifeMs = Math.max(this.place.grantTtlMs, news.deadline - now)
          this.#granted(news, lifeMs, now, this.#blockedSinceAnswer(now))
        } else {
          renewal.hurry(this)
        }
      }
      controllers.giveBack(listening)
    } catch {
      if (this.#listening !== listening) return
      // Without pushes the looks go on; the next one that finds the place waiting listens again.
      this.#awaiting = false
      this.#listening = undefined
    }
  }

  /**
   * Whether a lease that was granted by push lasts as long as it was asked for. The next renewal
   * makes up for what is missing; without one, a look does so before the lease is handed out.
   */
  #isWhole({ deadline }: Held, now: number): boolean {
    return this.#listener.renews || deadline - now > this.place.grantTtlMs * LEAST_WHOLE
  }

  /**
   * The engine did not answer a look. The call gives up some time after the place must have ended,
   * unless it is to outlast that.
   */
  #doubt(error: EngineError): void {
    const { clock, random, scheduler: renewal, requestTimeoutMs } = this.#core
    this.#lastError = error
    // Granted, but not as it was asked for: the lock goes back instead of being kept for a retry.
    if (error instanceof ReplicaError) return this.#fail(error)
    this.#failures++
    this.#stall(error)
    const patienceMs = this.place.waitTtlMs + requestTimeoutMs
    const outlasts = this.#request.throughOutages === true && error.transient
    const now = clock.now()
    const silentMs = now - this.#answeredAt - this.#blockedSinceAnswer(now)
    if (!outlasts && silentMs > patienceMs) return this.#fail(error)
    renewal.schedule(this, retryDelayMs(this.#failures, random))
  }

  #fail(reason: Error): void {
    if (this.#settled) return
    this.#settle(() => this.#listener.fail(reason))
    // A request under way cleans up after itself, once its answer says what there is.
    if (this.#joining !== undefined) this.#core.trackBackground(this.#joining)
    else if (this.#mayBeKnown) this.#giveBack()
  }

  /** Whether the engine may know the place: it has answered, or may have run what it did not. */
  get #mayBeKnown(): boolean {
    return this.#answered || this.#unanswered !== undefined
  }

  #settle(answer: () => void): void {
    this.#settled = true
    this.#core.scheduler.stop(this)
    this.#stopListening?.()
    answer()
    if (this.#awaiting) this.#listening?.abort(SETTLED)
  }

  #silence(problem: string, outcome: 'none' | 'unknown' = 'unknown'): EngineError {
    return new EngineError({
      engine: this.#core.engine.name,
      operation: 'acquire',
      outcome,
      transient: false,
      problem,
      lock: this.place.name,
      cause: this.#lastError,
    })
  }
}
