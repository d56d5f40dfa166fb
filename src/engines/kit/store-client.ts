import type { Clock } from '../../core/contract/clock.ts'
import {
  closedError,
  EngineError,
  type EngineFailure,
  HoldfastError,
} from '../../core/contract/errors.ts'
import { optionalDuration } from '../../core/options/options.ts'
import { startTimeout } from '../../core/timing/timeout.ts'
import { ServerClock } from '../shared/server-clock.ts'
import type { Moment } from './pause.ts'
import { ReplayedLock } from './replayed-lock.ts'
import type { KitOptions, LockLog, LogStore, StoreReading } from './store.ts'
import { type Priority, Turns } from './turns.ts'

/** What a call is for, in error messages. */
export type Task = Pick<EngineFailure, 'operation' | 'lock'>

/** A reply of `LogStore.read`, and the local time before it was requested. */
export type Reading = StoreReading & Moment & { readonly sentAt: number }

interface QueuedCall {
  readonly queuedAt: number
  readonly start: () => void
  readonly refuse: (cause: EngineError, reason: string) => void
}

/** Calls the store: after connecting, a few at a time, within a timeout, with uniform errors. */
export class StoreClient {
  readonly store: LogStore
  readonly clock: Clock
  readonly serverClock: ServerClock
  readonly commandTimeoutMs: number
  readonly #connectTimeoutMs: number
  #connection: Promise<void> | undefined
  #phase: 'connecting' | 'connected' | 'closed' = 'connecting'
  #freeSlots: number
  #repliedAt = Number.NEGATIVE_INFINITY
  readonly #queue = new Turns<QueuedCall>()
  readonly #queuedByTask = new WeakMap<Task, QueuedCall>()
  readonly #cancellations = new Set<(error: Error) => void>()

  constructor(store: LogStore, clock: Clock, options: KitOptions) {
    const { commandTimeoutMs, connectTimeoutMs } = options
    this.store = store
    this.clock = clock
    this.serverClock = new ServerClock(clock)
    this.commandTimeoutMs = optionalDuration('commandTimeoutMs', commandTimeoutMs, 1) ?? 2000
    this.#connectTimeoutMs = optionalDuration('connectTimeoutMs', connectTimeoutMs, 1) ?? 10_000
    this.#freeSlots = store.maxConcurrentCalls ?? 10
  }

  assertOpen(lock?: string): void {
    if (this.#phase === 'closed') throw closedError(lock)
  }

  /** Also samples the server's clock, which the first request needs for its deadline. */
  connect(): Promise<void> {
    this.#connection ??= this.#withTimeout({ operation: 'connect' }, async (signal) => {
      await this.store.connect?.(signal)
      await this.#read([], true, signal)
      if (this.#phase === 'connecting') this.#phase = 'connected'
    }).catch((error: unknown) => {
      this.#connection = undefined
      throw error
    })
    return this.#connection
  }

  /** The timeout starts when it is the call's turn, so that a burst does not cause timeouts. */
  async call<T>(
    task: Task,
    send: (signal: AbortSignal) => Promise<T>,
    priority: Priority = 'other',
  ): Promise<T> {
    this.assertOpen(task.lock)
    if (this.#phase === 'connecting') await this.connect()
    if (this.#freeSlots > 0) this.#freeSlots -= 1
    else await this.#waitForSlot(task, priority)
    try {
      return await this.#withTimeout(task, send)
    } finally {
      const next = this.#queue.next()
      if (next === undefined) this.#freeSlots += 1
      else next.start()
    }
  }

  /** Gives the call for this task the highest priority, if it is still waiting for its turn. */
  expedite(task: Task): void {
    const call = this.#queuedByTask.get(task)
    if (call !== undefined) this.#queue.add(call, 'entry')
  }

  read(task: Task, names: readonly string[], fresh: boolean): Promise<Reading> {
    return this.call(task, (signal) => this.#read(names, fresh, signal))
  }

  replay(task: Task & { lock: string }, log: LockLog | undefined, own?: string): ReplayedLock {
    try {
      return new ReplayedLock(task.lock, log, own)
    } catch (error) {
      // The message of a SyntaxError would quote the log, which can contain results.
      const problem =
        error instanceof RangeError
          ? `its log has an ${error.message}; upgrade Holdfast in this process`
          : 'its log is damaged; stop the processes that use the lock, then delete the log'
      throw this.error(task, { outcome: 'unknown', transient: false, problem })
    }
  }

  error(task: Task, failure: Omit<EngineFailure, 'engine' | keyof Task>): EngineError {
    return new EngineError({ ...failure, ...task, engine: this.store.name })
  }

  async close(): Promise<void> {
    if (this.#phase === 'closed') return
    this.#phase = 'closed'
    for (const cancel of this.#cancellations) cancel(closedError())
    await this.store.close()
  }

  async #read(names: readonly string[], fresh: boolean, signal: AbortSignal): Promise<Reading> {
    const sentAt = this.clock.now()
    const reading = await this.store.read(names, fresh, signal)
    if (reading.timeUs !== undefined) this.serverClock.record(sentAt, reading.timeUs)
    return { ...reading, sentAt, timeUs: reading.timeUs ?? this.serverClock.latestUsAt(sentAt) }
  }

  #waitForSlot(task: Task, priority: Priority): Promise<void> {
    return new Promise((resolve, reject) => {
      const leave = (): void => {
        this.#queue.delete(call)
        this.#queuedByTask.delete(task)
      }
      const call: QueuedCall = {
        queuedAt: this.clock.now(),
        start: () => {
          leave()
          resolve()
        },
        refuse: (cause, reason) => {
          leave()
          const problem = `it was not sent, because earlier calls failed: ${reason}`
          reject(this.error(task, { outcome: 'none', transient: true, problem, cause }))
        },
      }
      this.#queue.add(call, priority)
      this.#queuedByTask.set(task, call)
    })
  }

  #withTimeout<T>(task: Task, send: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const isConnect = task.operation === 'connect'
    const timeoutMs = isConnect ? this.#connectTimeoutMs : this.commandTimeoutMs
    return new Promise((resolve, reject) => {
      this.assertOpen(task.lock)
      const controller = new AbortController()
      const finish = (): boolean => {
        timer.cancel()
        return this.#cancellations.delete(cancel)
      }
      const cancel = (error: Error): void => {
        finish()
        reject(error)
        controller.abort(error)
      }
      const fail = (failure: Omit<EngineFailure, 'engine' | keyof Task>): void => {
        const error = this.error(task, isConnect ? { ...failure, outcome: 'none' } : failure)
        if (error.transient) this.#refuseOverdueCalls(error, failure.problem)
        cancel(error)
      }
      const problem = `the server did not reply within ${timeoutMs} ms`
      const onTimeout = (): void => fail({ outcome: 'unknown', transient: true, problem })
      const timer = startTimeout(this.clock, onTimeout, timeoutMs, true)
      this.#cancellations.add(cancel)
      const attempt = async (): Promise<void> => {
        const reply = await send(controller.signal)
        if (finish()) this.#repliedAt = this.clock.now()
        resolve(reply)
      }
      attempt().catch((error: unknown) => {
        if (!finish()) return
        if (error instanceof HoldfastError) reject(error)
        else fail(this.store.explain?.(error) ?? explainUnknown(error))
      })
    })
  }

  /** During an outage, queued calls would otherwise time out one slot at a time. */
  #refuseOverdueCalls(cause: EngineError, reason: string): void {
    const overdueAt = this.clock.now() - this.commandTimeoutMs
    // One failed call is not an outage.
    if (this.#repliedAt > overdueAt) return
    for (let call = this.#queue.oldest; call !== undefined; call = this.#queue.oldest) {
      if (call.queuedAt > overdueAt) return
      call.refuse(cause, reason)
    }
  }
}

function explainUnknown(cause: unknown): Omit<EngineFailure, 'engine' | keyof Task> {
  return { outcome: 'unknown', transient: true, problem: String(cause).replace(/\.$/, ''), cause }
}
