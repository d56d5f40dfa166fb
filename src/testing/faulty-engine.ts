import { forwardSnapshot } from '../core/contract/checkable.ts'
import { type Clock, type Random, sleep } from '../core/contract/clock.ts'
import type { Engine, EntryStatus, QueueEntry, Records, Unknown } from '../core/contract/engine.ts'
import { EngineError, type Outcome } from '../core/contract/errors.ts'
import { wrapEngine } from '../core/contract/wrapper.ts'

/**
 * The operations that a fault can affect. `push` is the notification of a waiter. `inspect`
 * includes `Engine.recovery` and `Records.read`, `release` includes `Engine.endRecovery`, `renew`
 * includes `Records.write`, and `list` includes `Records.list`.
 */
export type Operation = 'acquire' | 'push' | 'renew' | 'release' | 'inspect' | 'list'

/** The failures to inject during one period. Probabilities range from 0 to 1. */
export interface Fault {
  /** Start of the period, on the given clock. By default it has already started. */
  readonly fromMs?: number
  /** End of the period. By default it never ends. */
  readonly untilMs?: number
  /** The affected operations; all by default. */
  readonly operations?: readonly Operation[]
  /** Probability that a call is rejected without running, with the outcome `none`. */
  readonly refuse?: number
  /** Probability that a notification is lost, or a request, whose outcome is then `unknown`. */
  readonly loseRequest?: number
  /** Probability that a call runs and its reply is lost. */
  readonly loseReply?: number
  /** Probability that a call runs only after its caller has timed out. */
  readonly late?: number
  /** Probability that a call runs twice. The caller gets the second reply. */
  readonly duplicate?: number
  /** Probability, for each entry of a renewal, that its status is `unknown`. */
  readonly unknown?: number
  /** The maximum random delay of each request and each reply. */
  readonly delayMs?: number
  /** The timeout for a reply that never arrives; 1000 by default. */
  readonly patienceMs?: number
}

/** A list of faults. If periods overlap, all of their faults apply. */
export type FaultPlan = readonly Fault[]

/** Options for `faultyEngine`. */
export interface FaultOptions {
  readonly random: Random
  readonly clock: Clock
  readonly plan: FaultPlan
}

type FailureKind = 'refuse' | 'loseRequest' | 'loseReply' | 'late' | 'duplicate'

const FAILURE_KINDS: readonly FailureKind[] = [
  'refuse',
  'loseRequest',
  'loseReply',
  'late',
  'duplicate',
]

const DEFAULT_TIMEOUT_MS = 1_000

/**
 * Wraps an engine and injects network failures into the calls that `Operation` lists. Its other
 * capabilities are passed on unchanged.
 *
 * @example
 * ```ts
 * const clock = new SimulatedClock()
 * const plan = [{ untilMs: 5000, loseReply: 0.2 }]
 * const engine = faultyEngine(memory({ clock }), { clock, random: seededRandom(1), plan })
 * ```
 */
export function faultyEngine(engine: Engine, options: FaultOptions): Engine {
  const faults = new FaultInjector(engine, options)
  const inject = faults.inject.bind(faults)
  const { records } = engine
  const write: Records['write'] = (entry, record) =>
    inject('renew', () => (records as Records).write(entry, record), entry.name)
  const purge = records?.purge?.bind(records)
  const purgeReplaced = records?.purgeReplaced?.bind(records)
  const recovery = engine.recovery?.bind(engine)
  const endRecovery = engine.endRecovery?.bind(engine)
  return wrapEngine(engine, {
    name: faults.name,
    records: records && {
      read: async (kind, name) =>
        forwardSnapshot(
          await inject('inspect', () => records.read(kind, name), name),
          records,
          write,
        ),
      write,
      ...(purge && {
        purge: (entry, kind) => inject('renew', () => purge(entry, kind), entry.name),
      }),
      ...(purgeReplaced && {
        purgeReplaced: (entry, kind) =>
          inject('renew', () => purgeReplaced(entry, kind), entry.name),
      }),
      list: (kind, query) => inject('list', () => records.list(kind, query)),
    },
    acquire: (claim) => inject('acquire', () => engine.acquire(claim), claim.name),
    wait: (entry, signal) => faults.wait(entry, signal),
    renew: (entries) => faults.renew(entries),
    release: (entry, how) => inject('release', () => engine.release(entry, how), entry.name),
    inspect: (name, how) => inject('inspect', () => engine.inspect(name, how), name),
    list: (query) => inject('list', () => engine.list(query)),
    recovery: recovery && (() => inject('inspect', recovery)),
    endRecovery: endRecovery && (() => inject('release', endRecovery)),
    shardOf: engine.shardOf?.bind(engine),
    enlist: engine.enlist?.bind(engine),
    checkGuard: engine.checkGuard?.bind(engine),
  })
}

class FaultInjector {
  readonly name: string
  readonly #engine: Engine
  readonly #random: Random
  readonly #clock: Clock
  readonly #plan: FaultPlan

  constructor(engine: Engine, { random, clock, plan }: FaultOptions) {
    this.name = `faulty ${engine.name}`
    this.#engine = engine
    this.#random = random
    this.#clock = clock
    this.#plan = plan
  }

  async wait(entry: QueueEntry, signal: AbortSignal): Promise<EntryStatus> {
    const faults = this.#activeFaults('push')
    const status = await this.#engine.wait(entry, signal)
    await this.#delay(faults, signal)
    if (!this.#happens(faults, 'loseRequest')) return status
    return await new Promise((_, reject) => {
      signal.addEventListener('abort', () => reject(signal.reason as Error), { once: true })
      if (signal.aborted) reject(signal.reason as Error)
    })
  }

  async renew(entries: readonly QueueEntry[]): Promise<readonly (EntryStatus | Unknown)[]> {
    const statuses = await this.inject('renew', () => this.#engine.renew(entries))
    const faults = this.#activeFaults('renew')
    return statuses.map((status) =>
      this.#happens(faults, 'unknown')
        ? { state: 'unknown', error: this.#error('renew', 'unknown') }
        : status,
    )
  }

  async inject<T>(operation: Operation, call: () => Promise<T>, lock?: string): Promise<T> {
    const faults = this.#activeFaults(operation)
    const failure = FAILURE_KINDS.find((kind) => this.#happens(faults, kind))
    await this.#delay(faults)
    if (failure === 'refuse') throw this.#error(operation, 'none', lock)
    if (failure === 'loseReply') await call()
    if (failure === 'loseReply' || failure === 'loseRequest' || failure === 'late') {
      await sleep(
        this.#clock,
        Math.max(...faults.map((fault) => fault.patienceMs ?? DEFAULT_TIMEOUT_MS)),
      )
      if (failure === 'late') this.#runLate(call)
      throw this.#error(operation, 'unknown', lock)
    }
    if (failure === 'duplicate') await call()
    const reply = await call()
    await this.#delay(faults)
    return reply
  }

  /** The caller has already timed out, so the result is discarded. */
  #runLate(call: () => Promise<unknown>): void {
    this.#clock.setTimer(() => {
      call().catch(() => undefined)
    }, this.#random.fraction() * DEFAULT_TIMEOUT_MS)
  }

  #activeFaults(operation: Operation): FaultPlan {
    const nowMs = this.#clock.now()
    return this.#plan.filter(
      ({ fromMs = Number.NEGATIVE_INFINITY, untilMs = Number.POSITIVE_INFINITY, operations }) =>
        fromMs <= nowMs && nowMs < untilMs && (operations?.includes(operation) ?? true),
    )
  }

  #happens(faults: FaultPlan, kind: FailureKind | 'unknown'): boolean {
    return faults.some((fault) => this.#random.fraction() < (fault[kind] ?? 0))
  }

  async #delay(faults: FaultPlan, signal?: AbortSignal): Promise<void> {
    const maxMs = Math.max(0, ...faults.map((fault) => fault.delayMs ?? 0))
    if (maxMs > 0) await sleep(this.#clock, this.#random.fraction() * maxMs, signal)
  }

  #error(operation: Operation, outcome: Outcome, lock?: string): EngineError {
    const problem =
      outcome === 'none' ? 'refused by the fault plan' : 'no reply (injected by the fault plan)'
    return new EngineError({
      engine: this.name,
      operation,
      outcome,
      transient: true,
      problem,
      lock,
    })
  }
}
