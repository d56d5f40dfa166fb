import { acquire } from '../acquire/acquire.ts'
import { acquireAndStart } from '../acquire/start.ts'
import { inspect } from '../admin/inspection.ts'
import type { Absent, Shape } from '../contract/engine.ts'
import { AcquireTimeoutError, ShapeError } from '../contract/errors.ts'
import type { OwnerInfo } from '../contract/owner-info.ts'
import { OPTIONS } from '../options/option-names.ts'
import {
  type CampaignOptions,
  checkLeaseOptions,
  checkWork,
  type LeadOptions,
  type LeaseSettings,
  leaseSettings,
  type ObserveOptions,
  optionalDuration,
  parseSignal,
  parseThroughOutages,
  parseTimeout,
} from '../options/options.ts'
import { checkObject, checkString } from '../options/validation.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { lead, type Term } from './lead.ts'
import { Leadership } from './leadership.ts'
import { observe } from './observation.ts'

const SHAPE: Shape = { kind: 'election', capacity: 1 }

/** The current leader of an election. */
export interface Leader {
  /** The identity of the leader's lease, new for each term. */
  readonly identity: string
  /** The fencing token, larger than that of every earlier leader. */
  readonly fence: number
  /** The `note` that the leader passed to `campaign`. */
  readonly note: string | undefined
  readonly about: OwnerInfo
}

/** A leader election. When the leader resigns or dies, the longest-waiting candidate leads. */
export class Election {
  readonly name: string
  readonly #runtime: Runtime
  readonly #settings: LeaseSettings

  /** @internal */
  constructor(runtime: Runtime, name: string, settings: LeaseSettings) {
    runtime.assertSupports(SHAPE.kind, name)
    this.name = name
    this.#runtime = runtime
    this.#settings = settings
  }

  /**
   * Waits to become the leader. Resolves to a lease whose `signal` aborts if leadership is lost.
   * Rejects like `Lock.acquire`.
   * @example
   * ```ts
   * const leadership = await election.campaign({ note: 'worker-1:8080' })
   * await runScheduler(leadership.signal).finally(() => leadership.resign())
   * ```
   */
  async campaign(options?: CampaignOptions): Promise<Leadership> {
    this.#runtime.checkOptionNames(options, OPTIONS.campaign)
    return await this.#campaign(options, (leadership) => leadership)
  }

  /**
   * Campaigns through outages, and calls `work` once per term. After a lost term, it waits up
   * to `ttlMs` for `work` to settle, and campaigns again.
   *
   * If `work` throws, `lead` aborts its signal, resigns, reports the error and campaigns again
   * after a backoff. Only a `NonRetryableError` rejects `lead`.
   *
   * **Keep `work` running until its signal aborts.** If it returns earlier, `lead` resigns,
   * resolves to its result, and does not campaign again. A socket or timer that `work` started
   * then runs beside the next leader, unless `abortOnRelease` stops it.
   *
   * If the option `signal` aborts, `lead` keeps the lease until `work` settles, then resigns and
   * resolves; so does `close`, for up to `finishMs`. A failed campaign rejects only if its error is
   * known to be permanent, such as a wrong password.
   * @example
   * ```ts
   * await election.lead(({ signal }) => runScheduler(signal), { signal: shutdown })
   * ```
   */
  async lead<T>(
    work: (term: Term) => T | PromiseLike<T>,
    options: LeadOptions = {},
  ): Promise<T | undefined> {
    checkWork(work)
    checkLeaseOptions(options)
    this.#runtime.checkOptionNames(options, OPTIONS.lead)
    const forever = { ...options, timeoutMs: undefined, throughOutages: true }
    return await lead(this.#runtime, {
      name: this.name,
      signal: parseSignal(options),
      work,
      campaign: (signal, start) => this.#campaign({ ...forever, signal }, start),
    })
  }

  #campaign<T>(
    options: CampaignOptions | undefined,
    start: (leadership: Leadership) => T | Promise<T>,
  ): Promise<T> {
    const timeoutMs = parseTimeout(options)
    const settings = leaseSettings(options, this.#settings)
    const signal = parseSignal(options)
    const note = options?.note
    if (note !== undefined) checkString('note', note)
    const runtime = this.#runtime
    const lock = { name: this.name, shape: SHAPE, permits: 1, settings, note }
    const request = {
      policy: settings,
      signal,
      throughOutages: parseThroughOutages(options),
      leaseClass: Leadership,
    }
    return acquireAndStart(runtime, {
      timeoutMs,
      signal,
      acquire: (remainingMs) =>
        acquire(runtime, { ...request, entry: runtime.createEntry(lock), timeoutMs: remainingMs }),
      start: (result) => {
        if (result instanceof Leadership) return start(result)
        throw new AcquireTimeoutError(this.name, timeoutMs, result as Absent)
      },
    })
  }

  /**
   * Returns the current leader, or `null` if there is none. Rejects with `ShapeError` if the name
   * belongs to another kind of lock, or with `EngineError` if the engine is unreachable.
   */
  leader(): Promise<Leader | null>
  async leader(...unused: readonly unknown[]): Promise<Leader | null> {
    this.#runtime.checkOptionNames(unused[0], OPTIONS.leader)
    return (await this.#runtime.brake.apply(() => this.#poll())).leader
  }

  /**
   * Yields the current leader, or `null`, and then each change, until `signal` aborts or the
   * Holdfast closes. It polls every `intervalMs`, when the leader's lease is due to expire, and
   * when a candidate of this Holdfast gains or loses leadership, so it can miss a short term. If
   * the engine is unreachable, it emits an `error` event and keeps polling.
   * @example
   * ```ts
   * for await (const leader of election.observe()) console.log(leader?.note ?? 'no leader')
   * ```
   */
  observe(options: ObserveOptions = {}): AsyncIterableIterator<Leader | null> {
    checkObject('options', options)
    this.#runtime.checkOptionNames(options, OPTIONS.observe)
    const signal = parseSignal(options)
    const intervalMs = optionalDuration('intervalMs', options.intervalMs, 20) ?? 1000
    return observe(this.#runtime, { name: this.name, poll: () => this.#poll(), intervalMs, signal })
  }

  async #poll(): Promise<{ leader: Leader | null; remainingMs: number }> {
    const report = await inspect(this.#runtime, this.name)
    // A recovering lock without entries has only a placeholder for its kind.
    const isInUse = report !== null && report.holders.length + report.waiting > 0
    if (isInUse && report.kind !== SHAPE.kind) {
      const { kind, capacity } = report
      throw new ShapeError(this.name, SHAPE, { kind, capacity })
    }
    const holder = report?.holders[0]
    const remainingMs = holder?.ttlMs ?? Number.POSITIVE_INFINITY
    // An empty identity is not a leader: the lock is in a cooldown.
    if (holder === undefined || holder.identity === '') return { leader: null, remainingMs }
    const { identity, fence, about } = holder
    return { leader: { identity, fence, note: about.note, about }, remainingMs }
  }
}
