import type { EntryStatus, Held, QueueEntry, ReleaseOptions, Unknown } from '../contract/engine.ts'
import {
  closedError,
  type EngineError,
  type HoldfastError,
  LeaseLostError,
  type LossReason,
} from '../contract/errors.ts'
import type { Finding } from '../contract/finding.ts'
import { OF } from '../options/option-names.ts'
import { DEFAULT_LEASE, leaseSettings, type RenewOptions } from '../options/options.ts'
import { retryDelayMs } from '../timing/retry.ts'
import { blameFor, blockedTotal } from '../timing/timeout.ts'
import { liveController } from '../util/live-signal.ts'
import type { Grant, Succession } from './grant.ts'
import type { Lease, LeaseState } from './lease.ts'
import type { Runtime } from './runtime.ts'
import type { Schedule, Tended } from './scheduler.ts'
import { WRAPPED_TICKS } from './start-gate.ts'
import type { AcquireTrace, HoldTrace } from './traces.ts'

/** Share of the ttl by which two clocks may drift apart during one lease, plus rounding. */
const DRIFT = 0.01
const ROUNDING_MS = 2

/** A renewal is due when less than this share of the ttl is left. */
const RENEW_BELOW = 2 / 3

/** Share of the ttl by which a renewal may travel early, with others. */
const SLACK = 1 / 6

const BARE_DURATION: Finding = {
  code: 'unknown-option',
  severity: 'warning',
  seen: 'lease.renew() was called with a number.',
  endangers: 'The number has no effect.',
  advice: 'To extend the lease, call renew({ ttlMs }).',
}

/** How long a lease is kept. */
export interface Keeping {
  readonly renew: boolean
  readonly maxHoldMs: number
}

/**
 * The latest moment up to which a holder may trust a lease that the engine granted or confirmed for
 * `lifeMs`.
 */
export function trustedUntil(held: Pick<Held, 'deadline'>, lifeMs: number): number {
  return held.deadline - (lifeMs * DRIFT + ROUNDING_MS)
}

/**
 * Keeps one lease alive. Apart from `Lease`, so that users see the lease and nothing else. A table in
 * ARCHITECTURE.md says by which function a lease ends, and who is told.
 */
export class KeepAlive implements Tended {
  readonly leased = true
  readonly working = true
  schedule: Schedule | undefined
  readonly #core: Runtime
  readonly #place: QueueEntry
  readonly #lease: Lease
  readonly #succession: Succession | undefined
  #renews: boolean
  readonly #grantedAt: number
  #overdueAt: number
  #maxHoldMs: number
  #until: number
  /** The end of the longest extension requested with `renew({ ttlMs })`. */
  #extendedUntil: number | undefined
  /** An extension whose caller has not resumed yet. Each renewal restarts it. */
  #awaitedExtensionMs: number | undefined
  /** The clock's total of blocked time when the lease last had most of its TTL. */
  #blockedBefore: number
  /** When the last renewal left that the clock called for. */
  #sentAt = Number.NEGATIVE_INFINITY
  /** When the latest of those that were confirmed had left. */
  #confirmedAt = Number.NEGATIVE_INFINITY
  #state: LeaseState = 'held'
  #failures = 0
  #lastFailure: EngineError | undefined
  #loss: LeaseLostError | undefined
  /** Why the signal is aborted, where it is. */
  #ended: HoldfastError | undefined
  /** The lease has not been handed to user code yet. */
  #isUnused = false
  /** Made on first use: most leases end before anybody asks for their signal. */
  #controller: AbortController | undefined
  #releasing: Promise<boolean> | undefined
  /** What watchers outside see of the hold, until they are told of its end. */
  #trace: HoldTrace | undefined

  constructor(core: Runtime, grant: Grant, keeping: Keeping, lease: Lease) {
    const { place, until, succession, now = core.clock.now(), blockedMs = 0 } = grant
    this.#core = core
    this.#place = place
    this.#lease = lease
    this.#succession = succession
    this.#renews = keeping.renew
    this.#grantedAt = now
    this.#overdueAt = this.#grantedAt + keeping.maxHoldMs
    this.#maxHoldMs = keeping.maxHoldMs
    this.#until = until
    this.#blockedBefore = blockedTotal(core.clock, now) - blockedMs
    core.holds()
    core.scheduler.tend(this)
    this.#scheduleNext(now)
  }

  begin(acquire: AcquireTrace | undefined): void {
    const { engine, traces } = this.#core
    if (!traces.hold.watched) return
    this.#trace = { engine: engine.name, lease: this.#lease, acquire }
    traces.hold.begin(this.#trace, () => undefined)
  }

  /** Every renewal repeats an extension, so a server that lost the lease restores all of it. */
  get place(): QueueEntry {
    if (this.#extendedUntil === undefined) return this.#place
    const ttlMs = Math.round(this.#extendedUntil - this.#core.clock.now())
    return { ...this.#place, ttlMs: Math.max(ttlMs, this.#place.ttlMs) }
  }

  get deadline(): number {
    return Math.min(this.#until, this.#overdueAt)
  }

  get state(): LeaseState {
    this.#noticeDeadline()
    return this.#state
  }

  /** One that only ran out, or that somebody else keeps, is not: nobody may end it from here. */
  get returned(): boolean {
    if (this.#releasing !== undefined) return true
    return this.#loss !== undefined && this.#loss.reason !== 'expired'
  }

  get releasing(): Promise<unknown> | undefined {
    return this.#releasing
  }

  get remainingMs(): number {
    const now = this.#core.clock.now()
    this.#noticeDeadline(now)
    const alive = this.#state === 'held' || this.#state === 'jeopardy'
    return alive ? this.deadline - now : 0
  }

  get signal(): AbortSignal {
    this.#noticeDeadline()
    if (this.#controller === undefined) {
      this.#controller = liveController(() => this.#noticeDeadline())
      if (this.#ended !== undefined) this.#controller.abort(this.#ended)
    }
    return this.#controller.signal
  }

  /** The loss, unless the lease was valid when its release began and only expired afterwards. */
  get #lossBeforeRelease(): LeaseLostError | undefined {
    return this.#state === 'released' && this.#loss?.reason === 'expired' ? undefined : this.#loss
  }

  /** The loss, if the lease is lost at `now`. */
  lossAt(now: number): LeaseLostError | undefined {
    this.#noticeDeadline(now)
    return this.#loss
  }

  /** Whether to renew before the work starts. `renew: false` only gets back what a block took. */
  needsRenewal(now: number): boolean {
    if (!this.#isShort(now)) return false
    return this.#renews || blameFor(this.#core.clock, this.#blockedBefore, this.#place.ttlMs) > 0
  }

  #isShort(now: number): boolean {
    return this.#until - now < this.#place.ttlMs / 2
  }

  assertHeld(minMs: number): void {
    const left = this.remainingMs
    if (left > 0 && left >= minMs) return
    const ended = this.#state === 'released' ? 'released' : 'expired'
    throw this.#loss ?? this.#lossError(left > 0 ? 'short' : ended)
  }

  /**
   * A reply that is delayed by half the ttl must not put off the next renewal: that one would be
   * answered when the lease is over.
   */
  sent(now: number): void {
    this.#sentAt = now
    if (this.#awaitedExtensionMs !== undefined) this.#planExtension(this.#awaitedExtensionMs, now)
    this.#scheduleNext(now)
  }

  stands(standing: EntryStatus | Unknown, sentAt: number): void {
    if (this.#state === 'released' || this.#state === 'lost') return
    switch (standing.state) {
      case 'held':
        this.#confirmedAt = Math.max(this.#confirmedAt, sentAt)
        return this.#confirm(standing, sentAt)
      case 'unknown':
        // What failed before the last success puts nothing in jeopardy.
        return sentAt < this.#confirmedAt ? undefined : this.#doubt(standing.error)
      case 'waiting':
        // It stands in the line for nobody.
        this.#core.releaseInBackground(this.place)
        return this.#lose('refused')
      case 'absent':
        // After a block, this reply may be read before the timer reports the expiry.
        if (this.#core.clock.now() >= this.#until) return this.#lose('expired', standing.cause)
        return this.#lose('refused', standing.cause)
      default:
        standing satisfies never
    }
  }

  expire(): void {
    const overdue = this.#overdueAt < this.#until
    this.#lose(overdue ? 'overdue' : 'expired')
    // The engine would keep it until its ttl is over. The holder has been told.
    if (overdue) this.#core.releaseInBackground(this.place)
  }

  async shutdown(): Promise<void> {
    const released = this.#isUnused ? this.discard() : this.dispose()
    // Work that still runs must hear that its lock is being given back.
    this.#end(closedError(this.#place.name))
    await released
  }

  async renew(options?: RenewOptions): Promise<void> {
    const { name, lockDelayMs } = this.#place
    const core = this.#core
    // Not an error: `renew` has always accepted any argument, and may be passed as a callback.
    if (typeof options === 'number') core.warn(BARE_DURATION)
    core.warnUnknownOptions(options, OF.renew)
    const ttlMs = options?.ttlMs
    if (ttlMs !== undefined) leaseSettings({ ttlMs, lockDelayMs }, DEFAULT_LEASE)
    core.assertOpen(name)
    this.assertHeld(0)
    await (ttlMs === undefined ? this.#renewOnce() : this.#extend(ttlMs))
    this.assertHeld(0)
  }

  async #renewOnce(ttlMs?: number): Promise<void> {
    const core = this.#core
    let sentAt = 0
    const [standing] = await core.withRetry(async () => {
      sentAt = core.clock.now()
      if (ttlMs !== undefined) this.#planExtension(ttlMs, sentAt)
      const standings = await core.scheduler.ask([this])
      if (standings[0]?.state === 'unknown') throw standings[0].error
      return standings
    }, this.#until)
    if (standing !== undefined) this.stands(standing, sentAt)
  }

  /** Blocking work follows an extension, so its caller resumes through the gate, like new work. */
  async #extend(ttlMs: number): Promise<void> {
    const { clock, gate, scheduler: renewal } = this.#core
    // The next caller did not ask for this holder's extension.
    this.preventHandover()
    const blockedBefore = blockedTotal(clock)
    const extending = this.#renewOnce(ttlMs)
    renewal.trackExtension(extending)
    this.#awaitedExtensionMs = ttlMs
    try {
      await extending
      await gate.enter(undefined)
      await gate.catchUp()
      // If this caller blocked now, those leases would expire with their replies unread.
      await renewal.awaitExtensions()
      // Other callbacks have used up part of the extension.
      if (blockedTotal(clock) - blockedBefore > ttlMs * DRIFT) {
        await renewal.renewNow([this], clock.now())
      }
      gate.leave(WRAPPED_TICKS)
    } finally {
      this.#awaitedExtensionMs = undefined
    }
  }

  #planExtension(ttlMs: number, now: number): void {
    // Just past `maxHoldMs`: a holder that hangs must not keep the lock for the whole extension.
    const limitMs = (this.#overdueAt - now) * (1 + 2 * DRIFT) + 2 * ROUNDING_MS
    this.#extendedUntil = Math.max(this.#extendedUntil ?? now, now + Math.min(ttlMs, limitMs))
  }

  lapse(): void {
    this.#renews = false
    this.#core.scheduler.schedule(this, Number.POSITIVE_INFINITY)
  }

  preventHandover(): void {
    this.#succession?.preventHandover()
  }

  limit(maxHoldMs: number): void {
    this.#maxHoldMs = maxHoldMs
    this.start(this.#core.clock.now())
  }

  /** The lease waits behind other callbacks, which does not count towards `maxHoldMs`. */
  awaitStart(): void {
    this.#isUnused = true
    this.#overdueAt = Number.POSITIVE_INFINITY
  }

  start(now: number): void {
    this.#isUnused = false
    this.#overdueAt = now + this.#maxHoldMs
    this.#core.scheduler.watch(this)
  }

  /** Releases a lease that was never used, without minimum hold or lock delay. Never rejects. */
  async discard(): Promise<void> {
    await this.dispose({ force: true })
  }

  detach(): void {
    if (this.#state === 'held' || this.#state === 'jeopardy') this.#core.rests()
    this.#state = 'released'
    this.#core.scheduler.stop(this)
  }

  release(options?: ReleaseOptions): Promise<boolean> {
    this.#releasing ??= this.#release(options)
    return this.#releasing
  }

  async dispose(options?: ReleaseOptions): Promise<LeaseLostError | undefined> {
    try {
      return (await this.release(options)) ? undefined : this.#lossBeforeRelease
    } catch (error) {
      this.#core.events.emit('error', { name: this.#place.name, error })
      return undefined
    }
  }

  /** Gives the lock to the next caller of this process, or back to the engine. */
  async #release(options: ReleaseOptions | undefined): Promise<boolean> {
    const { place } = this
    const core = this.#core
    const now = core.clock.now()
    this.#noticeDeadline(now)
    if (this.#state === 'lost' || this.#state === 'released') {
      // Unconfirmed is not gone: an unanswered renewal may have kept the lock on the engine.
      const isUnused = this.#loss !== undefined && options?.force === true
      if (isUnused || this.#loss?.reason === 'expired') core.releaseInBackground(place, options)
      return false
    }
    this.#state = 'released'
    core.scheduler.stop(this)
    const succession = options?.force === true ? undefined : this.#succession
    try {
      if (succession !== undefined && (await succession.pass(this.#until))) return this.#gone()
      const leaving = core.releaseWithRetry(
        () => core.engine.release(place, options),
        this.#until,
        now,
      )
      // The next caller of this process asks the engine after this release.
      this.#succession?.ended()
      if (await leaving) return this.#gone()
      // Work that ends before a renewal is due learns only here that somebody broke its lease.
      // A release that was delayed past the deadline is no evidence of that.
      this.#loss = this.#lossError(core.clock.now() < this.#until ? 'refused' : 'expired')
      this.#over(this.#loss)
      core.events.emit('lost', { lease: this.#lease, error: this.#loss })
      return false
    } catch (error) {
      core.releaseInBackground(place, options)
      this.#over(error)
      throw error
    } finally {
      core.rests()
    }
  }

  /** It was given back, or passed on. */
  #gone(): true {
    const { clock, events } = this.#core
    if (events.heard('released')) {
      events.emit('released', { lease: this.#lease, heldMs: clock.now() - this.#grantedAt })
    }
    this.#over()
    return true
  }

  #confirm(held: Held, sentAt: number): void {
    const lifeMs = Math.max(this.#place.ttlMs, (this.#extendedUntil ?? sentAt) - sentAt)
    // Replies may come out of order; each is true of its own moment, so the latest moment counts.
    this.#until = Math.max(this.#until, trustedUntil(held, lifeMs))
    const now = this.#core.clock.now()
    if (this.#until <= now) return this.#lose('expired')
    if (!this.#isShort(now)) this.#blockedBefore = blockedTotal(this.#core.clock, now)
    this.#failures = 0
    this.#lastFailure = undefined
    if (this.#state === 'jeopardy') {
      this.#state = 'held'
      this.#core.events.emit('secured', { lease: this.#lease })
    }
    this.#scheduleNext(now)
  }

  #doubt(error: EngineError): void {
    this.#lastFailure = error
    this.#failures++
    const { clock, events, random, scheduler: renewal } = this.#core
    const remainingMs = this.remainingMs
    if (remainingMs === 0) return
    if (this.#state === 'held') {
      this.#state = 'jeopardy'
      events.emit('jeopardy', { lease: this.#lease, remainingMs, error })
    }
    if (!this.#renews) return
    const pauseMs = Math.min(retryDelayMs(this.#failures, random), this.#place.ttlMs / 10)
    renewal.schedule(this, Math.min(pauseMs, this.#until - clock.now()))
  }

  #scheduleNext(now: number): void {
    if (!this.#renews) return
    const { ttlMs } = this.#place
    // Renewals under way count as confirmed: the next one goes when it would go then.
    const untilThen = Math.max(this.#until, this.#sentAt + ttlMs)
    // An extended lease keeps its interval, so that a forced release is noticed just as soon.
    const inMs = Math.max(0, Math.min(untilThen - now, ttlMs) - ttlMs * RENEW_BELOW)
    this.#core.scheduler.schedule(this, inMs, Math.min(inMs, ttlMs * SLACK), now)
  }

  /** A blocked event loop or a suspended machine may ask before the timer could fire. */
  #noticeDeadline(now: number = this.#core.clock.now()): void {
    const open = this.#state === 'held' || this.#state === 'jeopardy'
    if (open && now >= this.deadline) this.expire()
  }

  #lose(reason: LossReason, cause?: EngineError): void {
    this.#state = 'lost'
    this.#core.scheduler.stop(this)
    this.#loss = this.#lossError(reason, cause)
    this.#end(this.#loss)
    this.#over(this.#loss)
    this.#core.events.emit('lost', { lease: this.#lease, error: this.#loss })
    this.#succession?.ended()
    this.#core.rests()
  }

  /** Tells the work that its right is gone, now or when it asks for the signal. */
  #end(reason: HoldfastError): void {
    this.#ended ??= reason
    this.#controller?.abort(this.#ended)
  }

  /** Tells watchers outside that nothing is held any more, and why that is an error. */
  #over(error?: unknown): void {
    const trace = this.#trace
    if (trace === undefined) return
    this.#trace = undefined
    trace.heldMs = this.#core.clock.now() - this.#grantedAt
    if (error !== undefined) trace.error = error
    this.#core.traces.hold.end(trace)
  }

  #lossError(reason: LossReason, cause?: EngineError): LeaseLostError {
    // An earlier failure explains a lease that ran out, and not one that was refused.
    const known = cause ?? (reason === 'refused' ? undefined : this.#lastFailure)
    const { name, ttlMs } = this.#place
    const blockedMs =
      reason === 'expired' ? blameFor(this.#core.clock, this.#blockedBefore, ttlMs) : 0
    return new LeaseLostError(name, this.#lease.fence, reason, known, blockedMs)
  }
}
