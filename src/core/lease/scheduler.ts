import type { Clock, Timer } from '../contract/clock.ts'
import type {
  Engine,
  EntryStatus,
  QueueEntry,
  StatusListener,
  Unknown,
} from '../contract/engine.ts'
import { EngineError } from '../contract/errors.ts'
import { startTimeout, waitAtMost } from '../timing/timeout.ts'
import { LinkedList, type ListNode } from '../util/linked-list.ts'
import type { Reentry } from './reentry.ts'
import type { RenewTrace, Trace } from './traces.ts'

/** Most places in one renewal: bounds how long one call keeps a server busy. */
const BATCH = 250

/** A timer that is later than this was held up by a blocked event loop. */
const LATE_MS = 20

/** How long work waits for a renewal before it starts on what is left of its lease. */
const RENEWAL_WAIT_MS = 250

/** How long a call whose timeout passed during a block may still read its reply. */
const GRACE_MS = 100

/** Somebody whose place is kept alive: a lease, or a call that waits for one. */
export interface Tended {
  readonly place: QueueEntry
  /** Whether it is a lease; if not, it waits. */
  readonly leased: boolean
  /** Whether it belongs to work that holds a lock, which `close` may let end. */
  readonly working: boolean
  /** When `expire` is due on the clock; `Infinity` for never. Read anew at every round. */
  readonly deadline: number
  /**
   * Told where the place stands, by the answer to what was sent at `sentAt`. Answers may come out
   * of order. Schedules the next look, or none.
   */
  stands(standing: EntryStatus | Unknown, sentAt: number): void
  /**
   * A lease is told that a renewal leaves at `now`, and plans the next one: that goes whether or
   * not this one was answered.
   */
  sent?(now: number): void
  /** The deadline is over. The place is no longer tended. */
  expire(): void
  /** The Holdfast closes. Leaves, and settles the call that waits. Never rejects. */
  shutdown(): Promise<void>
  /** Kept here by the renewal, which alone reads and writes it. */
  schedule?: Schedule | undefined
}

/** When the place of a lease or of a waiter is renewed next. */
export class Schedule implements ListNode<Schedule> {
  readonly tended: Tended
  dueAt: number = Number.POSITIVE_INFINITY
  /** When something was heard of that makes it due, whatever was planned. */
  hurriedAt: number = Number.POSITIVE_INFINITY
  /** How much earlier than due it may travel with others. */
  slackMs = 0
  /** Renewals that were sent and not answered yet. */
  unanswered = 0
  /** Replaces the deadline of a waiter that timed out while the event loop was blocked. */
  grace: Timer | undefined
  list: object | undefined
  previous: Schedule | undefined
  next: Schedule | undefined

  constructor(tended: Tended) {
    this.tended = tended
  }

  get deadline(): number {
    return this.grace === undefined ? this.tended.deadline : Number.POSITIVE_INFINITY
  }

  /** A lease is renewed by the clock; a place that waits looks again when it has its answer. */
  get plannedAt(): number {
    if (!this.tended.leased && this.unanswered > 0) return Number.POSITIVE_INFINITY
    return Math.min(this.dueAt, this.hurriedAt)
  }
}

/**
 * Keeps every place of this process alive with one timer and as few calls as possible: whatever is
 * due travels together with what is nearly due, so that leases taken at different times fall into
 * step. The same timer tells deadlines, so that no lease needs one of its own.
 */
export class Scheduler {
  readonly #engine: Engine
  readonly #clock: Clock
  readonly #tracing: Trace<RenewTrace>
  readonly #schedules = new LinkedList<Schedule>()
  #timer: Timer | undefined
  #timerAt = Number.POSITIVE_INFINITY
  #lateAt = Number.POSITIVE_INFINITY
  /** Pending while renewals that were sent late have no reply. */
  #catchingUp: Promise<void> | undefined
  /** Resolves when the tracked extensions have settled. */
  #extensions: Promise<void> = Promise.resolve()
  readonly #reentry: Reentry

  constructor(engine: Engine, clock: Clock, tracing: Trace<RenewTrace>, reentry: Reentry) {
    this.#reentry = reentry
    this.#engine = engine
    this.#clock = clock
    this.#tracing = tracing
  }

  /** Everybody tended now. */
  get tended(): readonly Tended[] {
    return this.#schedules.toArray().map(({ tended }) => tended)
  }

  /** Starts to watch the deadline; looks come with `schedule`. */
  tend(tended: Tended): void {
    const schedule = new Schedule(tended)
    tended.schedule = schedule
    this.#schedules.add(schedule)
    this.watch(tended)
  }

  /** Its deadline has come nearer: no timer is set for it. */
  watch(tended: Tended): void {
    this.#armFor(tended.deadline)
  }

  /**
   * Renews in `inMs` from `now`, or up to `slackMs` earlier when others go then. `Infinity`: not at
   * all.
   */
  schedule(tended: Tended, inMs: number, slackMs = 0, now: number = this.#clock.now()): void {
    const { schedule } = tended
    if (schedule === undefined) return
    schedule.dueAt = now + inMs
    schedule.slackMs = slackMs
    this.#armFor(Math.min(schedule.dueAt, schedule.deadline))
  }

  /**
   * Looks at once; where a look is under way, once more behind it, since that one may have been
   * answered before the change. No plan of `schedule` puts it off.
   */
  hurry(tended: Tended): void {
    const { schedule } = tended
    if (schedule === undefined) return
    schedule.hurriedAt = this.#clock.now()
    this.#armFor(schedule.plannedAt)
  }

  stop(tended: Tended): void {
    const { schedule } = tended
    if (schedule === undefined) return
    tended.schedule = undefined
    schedule.grace?.cancel()
    this.#schedules.delete(schedule)
  }

  /** Drops planned polls and ignores the replies to those in flight. The deadline still applies. */
  reset(tended: Tended): void {
    if (tended.schedule === undefined) return
    this.stop(tended)
    this.tend(tended)
  }

  /** Whether a blocked event loop has delayed renewals that are not confirmed yet. */
  isBehind(now: number): boolean {
    return now > this.#lateAt || this.#catchingUp !== undefined
  }

  /** Sends overdue renewals and waits briefly for their replies. */
  async catchUp(): Promise<void> {
    if (this.#clock.now() > this.#lateAt) this.#runRound()
    await this.#catchingUp
  }

  /** Renews valid leases ahead of their schedule and waits briefly for the reply. */
  renewNow(leases: readonly Tended[], now: number): Promise<void> {
    const schedules = leases.map(({ schedule }) => schedule).filter((each) => each !== undefined)
    return waitAtMost(this.#clock, this.#dispatch(schedules, now), RENEWAL_WAIT_MS)
  }

  trackExtension(extension: Promise<void>): void {
    this.#extensions = Promise.allSettled([this.#extensions, extension]).then(() => undefined)
  }

  /** Waits briefly for extensions in flight, once each, so a dead node delays work only once. */
  awaitExtensions(): Promise<void> {
    const pending = this.#extensions
    this.#extensions = Promise.resolve()
    return waitAtMost(this.#clock, pending, RENEWAL_WAIT_MS)
  }

  /** Renews them in one engine call, and says where each stands. Rejects as the engine does. */
  ask(
    batch: readonly Tended[],
    tell?: StatusListener,
  ): Promise<readonly (EntryStatus | Unknown)[]> {
    const places = batch.map(({ place }) => place)
    const renewed = () => this.#engine.renew(places, tell)
    return this.#tracing.watched ? this.#traced(batch, renewed) : renewed()
  }

  /** Ends the timer. Nothing is told any more. */
  close(): void {
    for (const tended of this.tended) this.stop(tended)
    this.#disarm()
  }

  #disarm(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    this.#timerAt = Number.POSITIVE_INFINITY
    this.#lateAt = Number.POSITIVE_INFINITY
  }

  #armFor(moment: number): void {
    if (moment >= this.#timerAt) return
    const now = this.#clock.now()
    const replaced = this.#timer
    this.#timerAt = moment
    this.#lateAt = Math.min(this.#lateAt, Math.max(moment, now) + LATE_MS)
    this.#timer = this.#clock.setTimer(this.#runRound, moment - now)
    replaced?.cancel()
  }

  /** Any work may set the shared timer. Listeners must not inherit its right to reenter locks. */
  readonly #runRound = (): void => this.#reentry.outside(() => this.#round())

  #round(): void {
    const now = this.#clock.now()
    const isLate = now > this.#lateAt
    this.#disarm()
    // Deadlines first: after a blocked event loop nothing else may happen before they are told.
    for (const schedule of this.#schedules.toArray()) {
      const { tended } = schedule
      if (tended.schedule === undefined || schedule.deadline > now) continue
      const expire = (): void => {
        this.stop(tended)
        tended.expire()
      }
      if (tended.leased || !isLate) expire()
      else schedule.grace = startTimeout(this.#clock, expire, GRACE_MS)
    }
    this.#send(now, isLate)
    let next = Number.POSITIVE_INFINITY
    for (let schedule = this.#schedules.first; schedule !== undefined; schedule = schedule.next) {
      next = Math.min(next, schedule.deadline, schedule.plannedAt)
    }
    if (next < Number.POSITIVE_INFINITY) this.#armFor(next)
  }

  /** Sends nothing unless something is due; then also what is nearly due. */
  #send(now: number, isLate: boolean): void {
    const schedules = this.#schedules.toArray()
    if (!schedules.some(({ plannedAt }) => plannedAt <= now)) return
    const due = schedules.filter(({ plannedAt, slackMs }) => plannedAt - slackMs <= now)
    const replies = this.#dispatch(due, now)
    if (!isLate || !due.some(({ tended }) => tended.leased)) return
    const catchingUp = waitAtMost(this.#clock, replies, RENEWAL_WAIT_MS).then(() => {
      if (this.#catchingUp === catchingUp) this.#catchingUp = undefined
    })
    this.#catchingUp = catchingUp
  }

  /** Resolves when every renewal has been answered or has failed. */
  #dispatch(schedules: readonly Schedule[], now: number): Promise<unknown> {
    const batch: Tended[] = []
    const replies: Promise<void>[] = []
    for (const schedule of schedules) {
      schedule.unanswered += 1
      schedule.hurriedAt = Number.POSITIVE_INFINITY
      schedule.dueAt = Number.POSITIVE_INFINITY
      batch.push(schedule.tended)
      schedule.tended.sent?.(now)
    }
    for (let at = 0; at < batch.length; at += BATCH) {
      replies.push(this.#renew(batch.slice(at, at + BATCH), now))
    }
    return Promise.all(replies)
  }

  /** Never rejects: an error becomes the unknown standing of everybody who was told nothing. */
  async #renew(batch: readonly Tended[], sentAt: number): Promise<void> {
    const open = batch.map(({ schedule }) => schedule)
    const failed = new Set<number>()
    const tell: StatusListener = (index, standing) => {
      const schedule = open[index]
      open[index] = undefined
      if (schedule !== undefined) this.#answered(schedule, standing, sentAt)
      // A confirmation that arrives after its timeout still extends the lease.
      else if (standing.state === 'held' && failed.delete(index)) {
        batch[index]?.stands(standing, sentAt)
      }
      if (standing.state === 'unknown' && schedule?.tended.leased) failed.add(index)
    }
    try {
      const standings = await this.ask(batch, tell)
      standings.forEach((standing, index) => tell(index, standing))
    } catch (cause) {
      const unknown: Unknown = { state: 'unknown', error: this.#failure(cause) }
      for (const index of batch.keys()) tell(index, unknown)
    }
  }

  #answered(schedule: Schedule, standing: EntryStatus | Unknown, sentAt: number): void {
    const { tended } = schedule
    // It is tended no more, or anew.
    if (tended.schedule !== schedule) return
    schedule.unanswered -= 1
    // A look asked for while this one was under way keeps its time, unless a new one is set.
    if (schedule.plannedAt < Number.POSITIVE_INFINITY) this.#armFor(schedule.plannedAt)
    tended.stands(standing, sentAt)
  }

  async #traced(
    batch: readonly Tended[],
    renewed: () => Promise<readonly (EntryStatus | Unknown)[]>,
  ): Promise<readonly (EntryStatus | Unknown)[]> {
    const places = batch.map(({ place, leased }) => ({ place, leased }))
    const trace: RenewTrace = { engine: this.#engine.name, places }
    const startedAt = this.#clock.now()
    try {
      const standings = await this.#tracing.begin(trace, renewed)
      places.forEach((place, index) => Object.assign(place, { standing: standings[index] }))
      return standings
    } catch (error) {
      trace.error = error
      throw error
    } finally {
      trace.tookMs = this.#clock.now() - startedAt
      this.#tracing.end(trace)
    }
  }

  #failure(cause: unknown): EngineError {
    if (cause instanceof EngineError) return cause
    return new EngineError({
      engine: this.#engine.name,
      operation: 'renew',
      outcome: 'unknown',
      transient: true,
      problem: cause instanceof Error ? cause.message : String(cause),
      cause,
    })
  }
}
