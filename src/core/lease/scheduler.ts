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

/** Bounds how long one renewal call can keep a server busy. */
const MAX_BATCH_SIZE = 250

/** A timer that is later than this was held up by a blocked event loop. */
const LATE_MS = 20

/** How long work waits for a renewal before it starts on what is left of its lease. */
const RENEWAL_WAIT_MS = 250

/** How long a call whose timeout passed during a block may still read its reply. */
const GRACE_MS = 100

/** A lease or a waiting call, whose renewals and deadline the scheduler manages. */
export interface Participant {
  readonly entry: QueueEntry
  /** `true` for a lease, `false` for a waiter. */
  readonly leased: boolean
  /** Whether it belongs to work that holds a lock, which a graceful `close` lets finish. */
  readonly inCriticalSection: boolean
  /** When to call `expire`, or `Infinity`. Read again on every tick. */
  readonly deadline: number
  /** Handles a renewal reply, possibly out of order, and schedules the next renewal if needed. */
  onStatus(status: EntryStatus | Unknown, sentAt: number): void
  /** Called when a renewal is sent, so a lease can schedule the next without awaiting a reply. */
  onSent?(now: number): void
  /** Called at the deadline, after the participant has been removed from the scheduler. */
  expire(): void
  /** Called by `close`. Releases the entry and rejects any waiting call. Never rejects. */
  shutdown(): Promise<void>
  /** Owned by the scheduler. Stored here to avoid a map. */
  schedule?: Schedule | undefined
}

/** The scheduler's state for one participant. */
export class Schedule implements ListNode<Schedule> {
  readonly participant: Participant
  dueAt: number = Number.POSITIVE_INFINITY
  /** When `pollNow` was called. Separate from `dueAt`, so that `schedule` cannot postpone it. */
  pollRequestedAt: number = Number.POSITIVE_INFINITY
  /** How much earlier the renewal may be sent to join a batch. */
  slackMs = 0
  inFlight = 0
  /** Replaces the deadline of a waiter that timed out while the event loop was blocked. */
  grace: Timer | undefined
  list: object | undefined
  previous: Schedule | undefined
  next: Schedule | undefined

  constructor(participant: Participant) {
    this.participant = participant
  }

  get deadline(): number {
    return this.grace === undefined ? this.participant.deadline : Number.POSITIVE_INFINITY
  }

  /** Renewals of a lease may overlap, but a waiter has at most one poll in flight. */
  get plannedAt(): number {
    if (!this.participant.leased && this.inFlight > 0) return Number.POSITIVE_INFINITY
    return Math.min(this.dueAt, this.pollRequestedAt)
  }
}

/**
 * Runs all renewals, polls and deadlines of a Holdfast from one timer. Renewals that are nearly due
 * join those that are due, so leases acquired at different times converge into shared batches.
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

  get participants(): readonly Participant[] {
    return this.#schedules.toArray().map(({ participant }) => participant)
  }

  /** Starts watching the deadline. Renewals need a call to `schedule`. */
  add(participant: Participant): void {
    const schedule = new Schedule(participant)
    participant.schedule = schedule
    this.#schedules.add(schedule)
    this.watchDeadline(participant)
  }

  /** Must be called whenever a participant's deadline moves earlier. */
  watchDeadline(participant: Participant): void {
    this.#armFor(participant.deadline)
  }

  /** Renews after `inMs`, or up to `slackMs` earlier as part of a batch. `Infinity` cancels. */
  schedule(
    participant: Participant,
    inMs: number,
    slackMs = 0,
    now: number = this.#clock.now(),
  ): void {
    const { schedule } = participant
    if (schedule === undefined) return
    schedule.dueAt = now + inMs
    schedule.slackMs = slackMs
    this.#armFor(Math.min(schedule.dueAt, schedule.deadline))
  }

  /** Polls immediately, or right after a poll in flight, whose reply may already be stale. */
  pollNow(participant: Participant): void {
    const { schedule } = participant
    if (schedule === undefined) return
    schedule.pollRequestedAt = this.#clock.now()
    this.#armFor(schedule.plannedAt)
  }

  remove(participant: Participant): void {
    const { schedule } = participant
    if (schedule === undefined) return
    participant.schedule = undefined
    schedule.grace?.cancel()
    this.#schedules.delete(schedule)
  }

  /** Drops planned polls and ignores the replies to those in flight. The deadline still applies. */
  reset(participant: Participant): void {
    if (participant.schedule === undefined) return
    this.remove(participant)
    this.add(participant)
  }

  /** Whether a blocked event loop has delayed renewals that are not confirmed yet. */
  isBehind(now: number): boolean {
    return now > this.#lateAt || this.#catchingUp !== undefined
  }

  /** Sends overdue renewals and waits briefly for their replies. */
  async catchUp(): Promise<void> {
    if (this.#clock.now() > this.#lateAt) this.#runTick()
    await this.#catchingUp
  }

  /** Renews valid leases ahead of their schedule and waits briefly for the reply. */
  renewNow(leases: readonly Participant[], now: number): Promise<void> {
    const schedules = leases
      .map(({ schedule }) => schedule)
      .filter((schedule) => schedule !== undefined)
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

  /** Makes one traced `Engine.renew` call, without retries or changes to the schedule. */
  renewBatch(
    batch: readonly Participant[],
    onStatus?: StatusListener,
  ): Promise<readonly (EntryStatus | Unknown)[]> {
    const entries = batch.map(({ entry }) => entry)
    const renew = () => this.#engine.renew(entries, onStatus)
    return this.#tracing.watched ? this.#traceRenewal(batch, renew) : renew()
  }

  close(): void {
    for (const participant of this.participants) this.remove(participant)
    this.#disarm()
  }

  #disarm(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    this.#timerAt = Number.POSITIVE_INFINITY
    this.#lateAt = Number.POSITIVE_INFINITY
  }

  #armFor(time: number): void {
    if (time >= this.#timerAt) return
    const now = this.#clock.now()
    const replaced = this.#timer
    this.#timerAt = time
    this.#lateAt = Math.min(this.#lateAt, Math.max(time, now) + LATE_MS)
    this.#timer = this.#clock.setTimer(this.#runTick, time - now)
    replaced?.cancel()
  }

  /** The timer inherits the context of any work that sets it. Listeners must not reenter locks. */
  readonly #runTick = (): void => this.#reentry.runOutside(() => this.#tick())

  #tick(): void {
    const now = this.#clock.now()
    const isLate = now > this.#lateAt
    this.#disarm()
    // After a blocked event loop, expiry must be reported before anything else happens.
    for (const schedule of this.#schedules.toArray()) {
      const { participant } = schedule
      if (participant.schedule === undefined || schedule.deadline > now) continue
      const expire = (): void => {
        this.remove(participant)
        participant.expire()
      }
      if (participant.leased || !isLate) expire()
      else schedule.grace = startTimeout(this.#clock, expire, GRACE_MS)
    }
    this.#sendDue(now, isLate)
    let next = Number.POSITIVE_INFINITY
    for (let schedule = this.#schedules.first; schedule !== undefined; schedule = schedule.next) {
      next = Math.min(next, schedule.deadline, schedule.plannedAt)
    }
    if (next < Number.POSITIVE_INFINITY) this.#armFor(next)
  }

  /** If any renewal is due, sends it together with those that are nearly due. */
  #sendDue(now: number, isLate: boolean): void {
    const schedules = this.#schedules.toArray()
    if (!schedules.some(({ plannedAt }) => plannedAt <= now)) return
    const due = schedules.filter(({ plannedAt, slackMs }) => plannedAt - slackMs <= now)
    const replies = this.#dispatch(due, now)
    if (!isLate || !due.some(({ participant }) => participant.leased)) return
    const catchingUp = waitAtMost(this.#clock, replies, RENEWAL_WAIT_MS).then(() => {
      if (this.#catchingUp === catchingUp) this.#catchingUp = undefined
    })
    this.#catchingUp = catchingUp
  }

  /** Resolves when every renewal has succeeded or failed. */
  #dispatch(schedules: readonly Schedule[], now: number): Promise<unknown> {
    const batch: Participant[] = []
    const replies: Promise<void>[] = []
    for (const schedule of schedules) {
      schedule.inFlight += 1
      schedule.pollRequestedAt = Number.POSITIVE_INFINITY
      schedule.dueAt = Number.POSITIVE_INFINITY
      batch.push(schedule.participant)
      schedule.participant.onSent?.(now)
    }
    for (let offset = 0; offset < batch.length; offset += MAX_BATCH_SIZE) {
      replies.push(this.#renew(batch.slice(offset, offset + MAX_BATCH_SIZE), now))
    }
    return Promise.all(replies)
  }

  /** Never rejects: on failure, each participant without a status receives `unknown`. */
  async #renew(batch: readonly Participant[], sentAt: number): Promise<void> {
    const pending = batch.map(({ schedule }) => schedule)
    const failed = new Set<number>()
    const onStatus: StatusListener = (index, status) => {
      const schedule = pending[index]
      pending[index] = undefined
      if (schedule !== undefined) this.#handleReply(schedule, status, sentAt)
      // A confirmation that arrives after its timeout still extends the lease.
      else if (status.state === 'held' && failed.delete(index)) {
        batch[index]?.onStatus(status, sentAt)
      }
      if (status.state === 'unknown' && schedule?.participant.leased) failed.add(index)
    }
    try {
      const statuses = await this.renewBatch(batch, onStatus)
      statuses.forEach((status, index) => onStatus(index, status))
    } catch (cause) {
      const unknown: Unknown = { state: 'unknown', error: this.#toEngineError(cause) }
      for (const index of batch.keys()) onStatus(index, unknown)
    }
  }

  #handleReply(schedule: Schedule, status: EntryStatus | Unknown, sentAt: number): void {
    const { participant } = schedule
    // The participant was removed or reset while the request was in flight.
    if (participant.schedule !== schedule) return
    schedule.inFlight -= 1
    // A poll requested in the meantime was held back until this reply.
    if (schedule.plannedAt < Number.POSITIVE_INFINITY) this.#armFor(schedule.plannedAt)
    participant.onStatus(status, sentAt)
  }

  async #traceRenewal(
    batch: readonly Participant[],
    renew: () => Promise<readonly (EntryStatus | Unknown)[]>,
  ): Promise<readonly (EntryStatus | Unknown)[]> {
    const entries = batch.map(({ entry, leased }) => ({ place: entry, leased }))
    const trace: RenewTrace = { engine: this.#engine.name, places: entries }
    const startedAt = this.#clock.now()
    try {
      const statuses = await this.#tracing.begin(trace, renew)
      entries.forEach((entry, index) => Object.assign(entry, { standing: statuses[index] }))
      return statuses
    } catch (error) {
      trace.error = error
      throw error
    } finally {
      trace.tookMs = this.#clock.now() - startedAt
      this.#tracing.end(trace)
    }
  }

  #toEngineError(cause: unknown): EngineError {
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
