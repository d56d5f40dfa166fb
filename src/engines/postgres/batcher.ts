import { closedError, EngineError } from '../../core/contract/errors.ts'
import { LinkedList, type ListNode } from '../../core/util/linked-list.ts'
import { atEndOfTick } from '../../system/tick.ts'
import { errorForTask, isRejectedStatement, type PostgresTask, unsentError } from './errors.ts'
import { MAX_SLOTS } from './slots.ts'

/** The remaining slot is for renewals. */
const MAX_STATEMENTS = MAX_SLOTS - 1

/** How many statements may wait for a row. The remaining one keeps the other locks moving. */
const MAX_WAITING_STATEMENTS = MAX_STATEMENTS - 1

/** Each release takes an advisory lock, and a transaction's default share of those is 64. */
const MAX_BATCH_SIZE = 64

/** Above this, calls are spread over statements, so that client and server work in parallel. */
const MIN_SPLIT_SIZE = 16

/** A row is usually locked only briefly, so its calls try a second batch before they wait. */
const MAX_SKIPS = 2

/** An acquire or a release. */
export interface Call {
  readonly task: PostgresTask & { readonly lock: string }
  /** Whether it needs a statement of its own. */
  isSolo: boolean
  reject(error: unknown): void
}

export interface Transport<C extends Call> {
  /** Whether the schema supports more than one call per statement. */
  readonly canBatch: boolean
  /**
   * Sends one statement and settles its calls, except those that it returns to be sent again.
   * `mayWait` allows it to wait for a row, and implies that all calls are for the same lock.
   */
  send(calls: readonly C[], mayWait: boolean): Promise<readonly C[]>
}

/** The unsent calls for one lock. It is in no list while a statement for that lock is in flight. */
class Lane<C extends Call> implements ListNode<Lane<C>> {
  readonly name: string
  readonly calls: C[] = []
  skips = 0
  list: object | undefined
  previous: Lane<C> | undefined
  next: Lane<C> | undefined

  constructor(name: string) {
    this.name = name
  }
}

/**
 * Combines the calls of one tick, or those that accumulate while statements are in flight. A lock
 * has at most one statement in flight, so its calls take effect in call order.
 */
export class Batcher<C extends Call> {
  readonly #transport: Transport<C>
  readonly #lanes = new Map<string, Lane<C>>()
  /** Lanes that can share a statement, in arrival order. */
  readonly #shared = new LinkedList<Lane<C>>()
  /** Lanes that need a statement of their own, which waits for the row. */
  readonly #separate = new LinkedList<Lane<C>>()
  /** More would only wait for a slot, ahead of other requests, instead of forming one batch. */
  readonly #maxSharedStatements: number
  #queued = 0
  #statements = 0
  #sharedStatements = 0
  #waitingStatements = 0
  #replies = 0
  #isFlushScheduled = false

  constructor(transport: Transport<C>, slotCount: number) {
    this.#transport = transport
    this.#maxSharedStatements = Math.max(1, slotCount - 1)
  }

  add(call: C): void {
    const name = call.task.lock
    let lane = this.#lanes.get(name)
    const isInFlight = lane !== undefined && lane.list === undefined
    if (lane === undefined) {
      lane = new Lane(name)
      this.#lanes.set(name, lane)
    }
    lane.calls.push(call)
    this.#queued += 1
    if (isInFlight) return
    this.#enlist(lane)
    this.#scheduleFlush()
  }

  /** Rejects the calls that have not been sent. */
  close(): void {
    this.#rejectQueued(({ lock }) => closedError(lock))
  }

  /** Moves a lane without a statement in flight to the list that it belongs in. */
  #enlist(lane: Lane<C>): void {
    const [first] = lane.calls
    const isSeparate = first?.isSolo === true || lane.skips >= MAX_SKIPS
    const list = isSeparate ? this.#separate : this.#shared
    if (first !== undefined && lane.list === list) return
    ;(lane.list as LinkedList<Lane<C>> | undefined)?.delete(lane)
    if (first === undefined) this.#lanes.delete(lane.name)
    else list.add(lane)
  }

  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return
    this.#isFlushScheduled = true
    atEndOfTick(this.#flush)
  }

  readonly #flush = (): void => {
    this.#isFlushScheduled = false
    const { canBatch } = this.#transport
    const share = Math.ceil(this.#queued / this.#maxSharedStatements)
    const size = canBatch ? Math.min(MAX_BATCH_SIZE, Math.max(MIN_SPLIT_SIZE, share)) : 1
    while (this.#statements < MAX_STATEMENTS) {
      const mayWait = !canBatch || this.#waitingStatements < MAX_WAITING_STATEMENTS
      const lanes: Lane<C>[] = []
      const calls: C[] = []
      const isShared = !mayWait || this.#separate.size === 0
      if (!isShared) lanes.push(this.#take(this.#separate, calls, canBatch))
      else if (this.#sharedStatements < this.#maxSharedStatements) {
        const list = this.#shared
        while (list.size > 0 && calls.length < size) lanes.push(this.#take(list, calls, canBatch))
      }
      if (calls.length === 0) return
      void this.#send(lanes, calls, mayWait && lanes.length === 1, isShared)
    }
  }

  /** Removes the first lane from `list`, and moves as many of its calls as fit to `calls`. */
  #take(list: LinkedList<Lane<C>>, calls: C[], canBatch: boolean): Lane<C> {
    const lane = list.first as Lane<C>
    list.delete(lane)
    do {
      const call = lane.calls.shift() as C
      this.#queued -= 1
      calls.push(call)
      if (call.isSolo || !canBatch) break
    } while (calls.length < MAX_BATCH_SIZE && lane.calls[0]?.isSolo === false)
    return lane
  }

  async #send(
    lanes: readonly Lane<C>[],
    calls: readonly C[],
    mayWait: boolean,
    isShared: boolean,
  ): Promise<void> {
    const repliesBefore = this.#replies
    this.#statements += 1
    if (isShared) this.#sharedStatements += 1
    if (mayWait) this.#waitingStatements += 1
    let unsettled: readonly C[]
    try {
      unsettled = await this.#transport.send(calls, mayWait)
      this.#replies += 1
    } catch (error) {
      const wasSolo = mayWait && calls.length === 1
      unsettled = this.#handleFailure(calls, error, wasSolo, repliesBefore === this.#replies)
    }
    this.#statements -= 1
    if (isShared) this.#sharedStatements -= 1
    if (mayWait) this.#waitingStatements -= 1
    this.#requeue(lanes, unsettled)
    if (this.#queued > 0) this.#scheduleFlush()
  }

  /** Returns the calls to send again. */
  #handleFailure(
    calls: readonly C[],
    error: unknown,
    wasSolo: boolean,
    hadNoReply: boolean,
  ): readonly C[] {
    const failure = error instanceof EngineError ? error : undefined
    if (!wasSolo && isRejectedStatement(error)) {
      // The server rolled everything back, perhaps because of one call. Only that one may fail.
      for (const call of calls) call.isSolo = true
      return calls
    }
    for (const call of calls) call.reject(errorForTask(error, call.task))
    // No statement got a reply meanwhile, so the queued calls would only fail in turn.
    if (failure?.transient === true && hadNoReply) {
      this.#rejectQueued((task) =>
        failure.outcome === 'none' ? errorForTask(failure, task) : unsentError(task),
      )
    }
    return []
  }

  #requeue(lanes: readonly Lane<C>[], unsettled: readonly C[]): void {
    for (const lane of lanes) {
      const calls = unsettled.filter(({ task }) => task.lock === lane.name)
      lane.skips = calls.length > 0 ? lane.skips + 1 : 0
      this.#queued += calls.length
      if (calls.length > 0) lane.calls.unshift(...calls)
      this.#enlist(lane)
    }
  }

  #rejectQueued(errorFor: (task: PostgresTask) => unknown): void {
    for (const lane of this.#lanes.values()) {
      for (const call of lane.calls.splice(0)) {
        this.#queued -= 1
        call.reject(errorFor(call.task))
      }
      if (lane.list !== undefined) this.#enlist(lane)
    }
  }
}
