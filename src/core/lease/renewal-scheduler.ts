import type { Clock, Timer } from '../contract/clock.ts'
import type {
  Engine,
  EntryStatus,
  QueueEntry,
  StatusListener,
  Unknown,
} from '../contract/engine.ts'
import { EngineError } from '../contract/errors.ts'
import type { RenewTrace, Trace } from '../contract/trace.ts'
import { startTimeout, waitAtMost } from '../timing/timeout.ts'
import { Heap, HeapNode } from '../util/heap.ts'
import { LinkedList, type ListNode } from '../util/linked-list.ts'
import { RenewalQueue } from './renewal-queue.ts'

/** Bounds how long one renewal call can keep a server busy. */
const MAX_BATCH_SIZE = 250

/** A timer that is later than this was held up by a blocked event loop. */
const LATE_MS = 20

/** How long work waits for a renewal before it starts on what is left of its lease. */
const RENEWAL_WAIT_MS = 250

/** How long a call whose timeout passed during a block may still read its reply. */
const GRACE_MS = 100

/** A lease, a call with a deadline, or a waiter that polls its entry. */
export interface RenewalParticipant {
  readonly entry: QueueEntry
  /** Whether it is a lease. */
  readonly leased: boolean
  /** Whether it belongs to work that holds a lock, which a graceful `close` lets finish. */
  readonly inCriticalSection?: boolean
  /** When to call `expire`, or `Infinity`. See `RenewalScheduler.watchDeadline`. */
  readonly deadline: number
  /** Handles a renewal reply, possibly out of order, and schedules the next renewal if needed. */
  onStatus?(status: EntryStatus | Unknown, sentAt: number): void
  /** Called when a renewal is sent, so a lease can schedule the next without awaiting a reply. */
  onSent?(now: number): void
  /** Called at the deadline, after the participant has been removed from the scheduler. */
  expire?(): void
  /** Called by `close`. Releases the entry and rejects any waiting call. Never rejects. */
  shutdown?(): Promise<void>
  /** Owned by the scheduler. Stored here to avoid a map. */
  schedule?: RenewalSchedule | undefined
}

/** Leaves the async context of any work that holds a lock. */
export interface OutsideContext {
  runOutside(work: () => void): void
}

/** A schedule's positions in the scheduler's heaps. */
interface Nodes {
  readonly deadline: HeapNode<RenewalSchedule>
  readonly earliest: HeapNode<RenewalSchedule>
  /** In `queue` if that is set, otherwise among the planned renewals. */
  readonly renewal: HeapNode<RenewalSchedule>
  queue: RenewalQueue<RenewalSchedule> | undefined
}

/** The scheduler's state for one participant. */
export class RenewalSchedule implements ListNode<RenewalSchedule> {
  readonly participant: RenewalParticipant
  dueAt: number = Number.POSITIVE_INFINITY
  /** When `pollNow` was called. Separate from `dueAt`, so that `schedule` cannot postpone it. */
  pollRequestedAt: number = Number.POSITIVE_INFINITY
  /** How much earlier the renewal may be sent to join a batch. */
  slackMs = 0
  inFlight = 0
  hasFailed = false
  /** Set by the first tick. Most participants are removed sooner, and never pay for the heaps. */
  nodes: Nodes | undefined
  /** Replaces the deadline of a call that timed out while the event loop was blocked. */
  grace: Timer | undefined
  list: object | undefined
  previous: RenewalSchedule | undefined
  next: RenewalSchedule | undefined

  constructor(participant: RenewalParticipant) {
    this.participant = participant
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
export class RenewalScheduler {
  readonly #engine: Pick<Engine, 'name' | 'renew'>
  readonly #clock: Clock
  readonly #tracing: Trace<RenewTrace>
  readonly #schedules = new LinkedList<RenewalSchedule>()
  /** This schedule and all later ones were added since the last tick. */
  #firstNew: RenewalSchedule | undefined
  #indexed = 0
  readonly #deadlines = new Heap<RenewalSchedule>()
  readonly #planned = new Heap<RenewalSchedule>()
  /** The planned renewals, by the time from which they may join a batch. */
  readonly #earliest = new Heap<RenewalSchedule>()
  /** Retries are bounded separately, so that an unreachable shard cannot starve the others. */
  readonly #holders = {
    first: new RenewalQueue<RenewalSchedule>(),
    retry: new RenewalQueue<RenewalSchedule>(),
  }
  readonly #waiters = {
    first: new RenewalQueue<RenewalSchedule>(),
    retry: new RenewalQueue<RenewalSchedule>(),
  }
  /** In the order in which they are sent. */
  readonly #queues = [this.#holders, this.#waiters].flatMap(({ first, retry }) => [first, retry])
  #timer: Timer | undefined
  #timerAt = Number.POSITIVE_INFINITY
  #lateAt = Number.POSITIVE_INFINITY
  /** Pending while renewals that were sent late have no reply. */
  #catchingUp: Promise<void> | undefined
  /** Resolves when the tracked extensions have settled. */
  #extensions: Promise<void> = Promise.resolve()
  readonly #reentry: OutsideContext

  constructor(
    engine: Pick<Engine, 'name' | 'renew'>,
    clock: Clock,
    tracing: Trace<RenewTrace>,
    reentry: OutsideContext,
  ) {
    this.#reentry = reentry
    this.#engine = engine
    this.#clock = clock
    this.#tracing = tracing
  }

  get participants(): readonly RenewalParticipant[] {
    return this.#schedules.toArray().map(({ participant }) => participant)
  }

  /** Starts watching the deadline. Renewals need a call to `schedule`. */
  add(participant: RenewalParticipant): void {
    const schedule = new RenewalSchedule(participant)
    participant.schedule = schedule
    this.#schedules.add(schedule)
    this.#firstNew ??= schedule
    this.#armFor(participant.deadline, true)
  }

  /** Must be called whenever a participant's deadline moves earlier. */
  watchDeadline(participant: RenewalParticipant): void {
    if (participant.schedule?.nodes !== undefined) this.#index(participant.schedule)
    this.#armFor(participant.deadline, true)
  }

  /** Renews after `inMs`, or up to `slackMs` earlier as part of a batch. `Infinity` cancels. */
  schedule(
    participant: RenewalParticipant,
    inMs: number,
    slackMs = 0,
    now: number = this.#clock.now(),
  ): void {
    const { schedule } = participant
    if (schedule === undefined) return
    schedule.dueAt = now + inMs
    schedule.slackMs = slackMs
    if (schedule.nodes !== undefined) {
      this.#dequeue(schedule)
      this.#index(schedule)
    }
    this.#armFor(schedule.plannedAt)
  }

  /** Polls immediately, or right after a poll in flight, whose reply may already be stale. */
  pollNow(participant: RenewalParticipant): void {
    const { schedule } = participant
    if (schedule === undefined) return
    schedule.pollRequestedAt = this.#clock.now()
    this.#index(schedule)
    this.#armFor(schedule.plannedAt)
  }

  remove(participant: RenewalParticipant): void {
    const { schedule } = participant
    if (schedule === undefined) return
    participant.schedule = undefined
    schedule.grace?.cancel()
    if (schedule === this.#firstNew) this.#firstNew = schedule.next
    this.#schedules.delete(schedule)
    const { nodes } = schedule
    if (nodes === undefined) return
    this.#dequeue(schedule)
    this.#deadlines.delete(nodes.deadline)
    this.#planned.delete(nodes.renewal)
    this.#earliest.delete(nodes.earliest)
    schedule.nodes = undefined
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
  renewNow(leases: readonly RenewalParticipant[], now: number): Promise<void> {
    const schedules = leases
      .map(({ schedule }) => schedule)
      .filter((schedule) => schedule !== undefined)
    return waitAtMost(this.#clock, this.#dispatch(schedules, [], now), RENEWAL_WAIT_MS)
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
    batch: readonly Pick<RenewalParticipant, 'entry' | 'leased'>[],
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

  #armFor(time: number, isDeadline = false): void {
    if (time >= this.#timerAt) return
    const now = this.#clock.now()
    const replaced = this.#timer
    this.#timerAt = time
    this.#lateAt = Math.min(this.#lateAt, Math.max(time, now) + LATE_MS)
    this.#timer =
      isDeadline && this.#clock.setDeadline
        ? this.#clock.setDeadline(this.#runTick, time - now, () => this.#schedules.size > 0)
        : this.#clock.setTimer(this.#runTick, time - now)
    replaced?.cancel()
  }

  /** The timer inherits the context of any work that sets it. Listeners must not reenter locks. */
  readonly #runTick = (): void => this.#reentry.runOutside(() => this.#tick())

  #tick(): void {
    const now = this.#clock.now()
    const isLate = now > this.#lateAt
    this.#disarm()
    this.#indexNew()
    // After a blocked event loop, expiry must be reported before anything else happens.
    while (this.#deadlines.minKey <= now) this.#checkDeadline(this.#deadlines.pop(), now, isLate)
    // If any renewal is due, those that are nearly due join it.
    if (this.#planned.minKey <= now) {
      while (this.#earliest.minKey <= now) this.#enqueue(this.#earliest.pop())
    }
    this.#sendQueued(now, isLate)
    const next = Math.min(this.#deadlines.minKey, this.#planned.minKey)
    this.#armFor(next, next === this.#deadlines.minKey)
    this.#armForQueues(now)
  }

  #armForQueues(now: number): void {
    for (const { readyAt } of this.#queues) this.#armFor(Math.max(readyAt, now))
  }

  #indexNew(): void {
    for (let schedule = this.#firstNew; schedule !== undefined; schedule = schedule.next) {
      const order = this.#indexed++
      schedule.nodes = {
        deadline: new HeapNode(schedule, order),
        earliest: new HeapNode(schedule, order),
        renewal: new HeapNode(schedule, order),
        queue: undefined,
      }
      this.#index(schedule)
    }
    this.#firstNew = undefined
  }

  /** Updates the heaps after a change to the schedule. */
  #index(schedule: RenewalSchedule): void {
    const { nodes } = schedule
    if (nodes === undefined) return
    this.#deadlines.set(nodes.deadline, schedule.participant.deadline)
    if (nodes.queue !== undefined) return
    const { plannedAt, slackMs } = schedule
    this.#planned.set(nodes.renewal, plannedAt)
    this.#earliest.set(nodes.earliest, plannedAt - slackMs)
  }

  #checkDeadline(schedule: RenewalSchedule, now: number, isLate: boolean): void {
    const { participant } = schedule
    // A deadline may move later without notice.
    if (participant.deadline > now) return this.#index(schedule)
    const expire = (): void => {
      this.remove(participant)
      participant.expire?.()
    }
    if (participant.leased || !isLate) expire()
    else schedule.grace = startTimeout(this.#clock, expire, GRACE_MS)
  }

  #enqueue(schedule: RenewalSchedule): void {
    const { leased, deadline } = schedule.participant
    const { first, retry } = leased ? this.#holders : this.#waiters
    const nodes = schedule.nodes as Nodes
    this.#planned.delete(nodes.renewal)
    nodes.queue = schedule.hasFailed || schedule.inFlight > 0 ? retry : first
    // A lease with a short TTL overtakes a backlog of longer ones.
    const key = leased ? Math.min(deadline, Number.MAX_VALUE) : schedule.plannedAt
    nodes.queue.set(nodes.renewal, key)
  }

  #dequeue({ nodes }: RenewalSchedule): void {
    if (nodes?.queue === undefined) return
    nodes.queue.delete(nodes.renewal)
    nodes.queue = undefined
  }

  #sendQueued(now: number, isLate: boolean): void {
    const due: RenewalSchedule[] = []
    const sources: RenewalQueue<RenewalSchedule>[] = []
    for (const queue of this.#queues) {
      while (queue.readyAt <= now) {
        due.push(queue.take())
        sources.push(queue)
      }
    }
    const sent = this.#dispatch(due, sources, now)
    if (!isLate) return
    const backlog = this.#holders.first.drained()
    if (backlog === undefined && !due.some(({ participant }) => participant.leased)) return
    const replies = backlog ?? sent
    const catchingUp = waitAtMost(this.#clock, replies, RENEWAL_WAIT_MS).then(() => {
      if (this.#catchingUp === catchingUp) this.#catchingUp = undefined
    })
    this.#catchingUp = catchingUp
  }

  /** Resolves when every renewal has succeeded or failed. `sources` has the queue of each. */
  #dispatch(
    schedules: readonly RenewalSchedule[],
    sources: readonly RenewalQueue<RenewalSchedule>[],
    now: number,
  ): Promise<unknown> {
    const batch: RenewalParticipant[] = []
    const replies: Promise<void>[] = []
    for (const schedule of schedules) {
      schedule.inFlight += 1
      schedule.pollRequestedAt = Number.POSITIVE_INFINITY
      schedule.dueAt = Number.POSITIVE_INFINITY
      batch.push(schedule.participant)
      schedule.participant.onSent?.(now)
      this.#dequeue(schedule)
      this.#index(schedule)
    }
    for (let offset = 0; offset < batch.length; offset += MAX_BATCH_SIZE) {
      const end = offset + MAX_BATCH_SIZE
      replies.push(this.#renew(batch.slice(offset, end), sources.slice(offset, end), now))
    }
    return Promise.all(replies)
  }

  /** Never rejects: on failure, each participant without a status receives `unknown`. */
  async #renew(
    batch: readonly RenewalParticipant[],
    sources: RenewalQueue<RenewalSchedule>[],
    sentAt: number,
  ): Promise<void> {
    const pending = batch.map(({ schedule }) => schedule)
    const failed = new Set<number>()
    const onStatus: StatusListener = (index, status) => {
      // The first reply makes room, because the rest may be waiting for an unreachable shard.
      if (status.state !== 'unknown') this.#settle(sources, false)
      const schedule = pending[index]
      pending[index] = undefined
      if (schedule !== undefined) this.#handleReply(schedule, status, sentAt)
      // A confirmation that arrives after its timeout still extends the lease.
      else if (status.state === 'held' && failed.delete(index)) {
        batch[index]?.onStatus?.(status, sentAt)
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
    this.#settle(sources, true)
  }

  /** Frees a batch's slots, once. The timer refills them, so a synchronous engine yields to I/O. */
  #settle(sources: RenewalQueue<RenewalSchedule>[], hasFailed: boolean): void {
    if (sources.length === 0) return
    const now = this.#clock.now()
    for (const queue of sources.splice(0)) queue.settle(hasFailed ? now : undefined)
    this.#armForQueues(now)
  }

  #handleReply(schedule: RenewalSchedule, status: EntryStatus | Unknown, sentAt: number): void {
    const { participant } = schedule
    // The participant was removed while the request was in flight.
    if (participant.schedule !== schedule) return
    schedule.inFlight -= 1
    schedule.hasFailed = status.state === 'unknown'
    this.#index(schedule)
    // A poll requested in the meantime was held back until this reply.
    if (schedule.plannedAt < Number.POSITIVE_INFINITY) this.#armFor(schedule.plannedAt)
    participant.onStatus?.(status, sentAt)
  }

  async #traceRenewal(
    batch: readonly Pick<RenewalParticipant, 'entry' | 'leased'>[],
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
