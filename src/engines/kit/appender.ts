import { sleep } from '../../core/contract/clock.ts'
import { EngineError } from '../../core/contract/errors.ts'
import { systemRandom } from '../../system/random.ts'
import { atEndOfTick } from '../../system/tick.ts'
import { warn } from '../../system/warnings.ts'
import { durationsOf, encodeRequest, type Operation } from './operations.ts'
import type { Moment } from './pause.ts'
import type { ReplayedLock, Result, Results } from './replayed-lock.ts'
import type { LockLog, LogEntry } from './store.ts'
import type { Reading, StoreClient, Task } from './store-client.ts'

const MAX_BATCH = 500
/** A log is compacted when it reaches either size. */
const COMPACT_ENTRIES = 8
const COMPACT_CHARACTERS = 32_768
/** Counted for each lock, because one outage fails the compactions of many locks at once. */
const WARN_AFTER_FAILURES = 5
const MAX_FAILING_LOCKS = 1000
const PRUNE_INTERVAL_MS = 60_000
const PRUNE_PAUSE_MS = 10

/** Receives the state of a lock after each append, once the callers have their results. */
type StateListener = (name: string, lock: ReplayedLock, reading: Omit<Reading, 'logs'>) => void

interface Pending {
  readonly operation: Operation
  readonly isOver: (() => boolean) | undefined
  readonly settle: (result: Result, sentAt: number, moment?: Moment) => void
  readonly reject: (error: unknown) => void
}

/** The unsent calls of one lock. */
interface Backlog {
  readonly calls: Pending[]
  /** The request that is ahead of them. */
  task?: Task
}

interface Appended {
  /** The calls that were sent. */
  readonly batch: readonly Pending[]
  readonly request: string
  readonly sentAt: number
  readonly log: LockLog
}

/**
 * Appends operations to their locks' logs. Each lock has one request in flight, which keeps call
 * order, and the operations that arrive meanwhile share the next request.
 */
export class Appender {
  readonly #client: StoreClient
  readonly #fenceTtlMs: number
  readonly #onState: StateListener
  readonly #pending = new Map<string, Backlog>()
  readonly #closing = new AbortController()
  /** Consecutive failed compactions by lock name. Unset once the warning has been emitted. */
  #failures: Map<string, number> | undefined = new Map()
  #nextPruneAt = Number.NEGATIVE_INFINITY
  #rescue: Promise<void> | undefined

  constructor(client: StoreClient, fenceTtlMs: number, onState: StateListener) {
    this.#client = client
    this.#fenceTtlMs = fenceTtlMs
    this.#onState = onState
  }

  /** `convert` runs as soon as the reply arrives, in call order. */
  submit<Type extends keyof Results, T>(
    name: string,
    operation: Operation & { type: Type },
    convert: (result: Results[Type], sentAt: number, moment?: Moment) => T,
    isOver?: () => boolean,
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#client.assertOpen(name)
      const settle = (result: Result, sentAt: number, moment?: Moment): void =>
        resolve(convert(result as Results[Type], sentAt, moment))
      const backlog = this.#pending.get(name) ?? this.#startBacklog(name)
      const call = { operation, isOver, settle, reject }
      backlog.calls.push(call)
      if (backlog.task !== undefined && isForEntry(call)) this.#client.expedite(backlog.task)
    })
  }

  close(): void {
    this.#closing.abort()
  }

  #startBacklog(name: string): Backlog {
    const backlog: Backlog = { calls: [] }
    this.#pending.set(name, backlog)
    atEndOfTick(() => void this.#drain(name, backlog))
    return backlog
  }

  async #drain(name: string, backlog: Backlog): Promise<void> {
    while (backlog.calls.length > 0) {
      const batch = backlog.calls.splice(0, MAX_BATCH)
      await this.#send(name, batch, backlog).catch((error: unknown) => {
        for (const { reject } of batch) reject(error)
        this.#compactAfterFailure(name, error)
      })
    }
    this.#pending.delete(name)
  }

  async #send(
    name: string,
    calls: readonly Pending[],
    backlog: Backlog,
    attempt = 1,
  ): Promise<void> {
    const client = this.#client
    const task = { operation: (calls[0] as Pending).operation.type, lock: name }
    backlog.task = task
    const { batch, request, sentAt, log } = await client.call(
      task,
      (signal) => this.#append(name, calls, signal),
      calls.some(isForEntry) || backlog.calls.some(isForEntry) ? 'entry' : 'acquire',
    )
    const logged = log.entries.findLast((entry) => entry.request === request)
    if (logged === undefined) throw this.#retryable(task, 'unknown', 'its log entry is missing')
    client.serverClock.record(sentAt, logged.timeUs)
    const lock = client.replay(task, log, request)
    this.#compactIfLong(name, log, lock)
    const results = lock.results as readonly Result[] | 'late'
    if (results === 'late') {
      // The estimate of the server's clock was wrong, and the reply has corrected it.
      if (attempt === 1) return await this.#send(name, batch, backlog, 2)
      throw this.#retryable(task, 'none', 'it reached the server after its deadline')
    }
    for (const [index, { settle, reject }] of batch.entries()) {
      try {
        settle(results[index] as Result, sentAt, logged)
      } catch (error) {
        reject(error)
      }
    }
    this.#onState(name, lock, { ...(log.entries.at(-1) as LogEntry), sentAt })
    void this.#pruneIfDue()
  }

  async #append(name: string, calls: readonly Pending[], signal: AbortSignal): Promise<Appended> {
    const { clock, serverClock, commandTimeoutMs, store } = this.#client
    const batch = calls.filter(({ isOver, settle }) => {
      if (!isOver?.()) return true
      settle({ state: 'absent', lastFence: 0 }, 0)
      return false
    })
    const sentAt = clock.now()
    const operations = batch.map(({ operation }) => operation)
    // The upper bound, because a busy process reads replies late, which spoils the lower one.
    const notAfterMs = Math.ceil(serverClock.latestUsAt(sentAt) / 1000) + commandTimeoutMs
    const request = encodeRequest({ id: systemRandom.identity(), notAfterMs, operations })
    const durations = durationsOf(operations, this.#fenceTtlMs)
    const log = await store.append({ name, request, ...durations }, signal)
    return { batch, request, sentAt, log }
  }

  #retryable(task: Task, outcome: 'none' | 'unknown', problem: string): EngineError {
    return this.#client.error(task, { outcome, transient: true, problem })
  }

  #compactIfLong(name: string, { entries }: LockLog, lock: ReplayedLock): void {
    const characters = entries.reduce((sum, { request }) => sum + request.length, 0)
    if (entries.length < COMPACT_ENTRIES && characters < COMPACT_CHARACTERS) return
    const snapshot = lock.snapshot()
    const { store } = this.#client
    const task = { operation: 'compact', lock: name }
    this.#client
      .call(task, (signal) => store.compact(name, entries, snapshot, signal), 'entry')
      .then(() => this.#failures?.delete(name))
      // The next append tries again.
      .catch((error: unknown) => this.#countFailure(name, error as Error))
  }

  #countFailure(name: string, error: Error): void {
    if (this.#failures === undefined || this.#closing.signal.aborted) return
    const count = (this.#failures.get(name) ?? 0) + 1
    if (this.#failures.size >= MAX_FAILING_LOCKS) this.#failures.clear()
    this.#failures.set(name, count)
    if (count < WARN_AFTER_FAILURES) return
    this.#failures = undefined
    warn({
      code: 'compaction-failing',
      severity: 'warning',
      seen: `Compaction failed ${count} times in a row: ${error.message}`,
      endangers: "The lock's log keeps growing, so its calls slow down and may eventually fail.",
      advice: "Check the server and the user's privileges. Test a custom store with storeContract.",
    })
  }

  /**
   * Appends that time out still lengthen the log, and a store refuses to append to a full one. A
   * timeout has no cause, and a read would only time out too.
   */
  #compactAfterFailure(name: string, error: unknown): void {
    if (!(error instanceof EngineError && error.cause && error.outcome === 'unknown')) return
    if (this.#rescue !== undefined) return
    const task = { operation: 'compact', lock: name }
    this.#rescue = this.#client
      .read(task, [name], false)
      .then(({ logs }) => {
        const log = logs.get(name)
        if (log !== undefined) this.#compactIfLong(name, log, this.#client.replay(task, log))
      })
      // The next failure tries again.
      .catch(() => {})
      .finally(() => {
        this.#rescue = undefined
      })
  }

  async #pruneIfDue(): Promise<void> {
    const { clock, store } = this.#client
    if (store.prune === undefined || clock.now() < this.#nextPruneAt) return
    const prune = store.prune.bind(store)
    this.#nextPruneAt = Number.POSITIVE_INFINITY
    try {
      while (await this.#client.call({ operation: 'prune' }, prune)) {
        await sleep(clock, PRUNE_PAUSE_MS, this.#closing.signal, false)
      }
    } catch {
      // The next pass catches up.
    }
    this.#nextPruneAt = clock.now() + PRUNE_INTERVAL_MS
  }
}

function isForEntry({ operation }: Pending): boolean {
  return operation.type !== 'acquire' && operation.type !== 'inspect'
}
