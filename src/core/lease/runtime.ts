import type { Clock, Random } from '../contract/clock.ts'
import type { Context } from '../contract/context.ts'
import type { Engine, Kind, QueueEntry, ReleaseOptions, Shape } from '../contract/engine.ts'
import {
  closedError,
  type EngineError,
  finishingError,
  type HoldfastError,
  UnsupportedError,
} from '../contract/errors.ts'
import { serializeOwnerInfo } from '../contract/owner-info.ts'
import type { Handover } from '../handover/handover.ts'
import { type OptionNames, type Warn, warnUnknownOptions } from '../options/option-names.ts'
import type { LeaseSettings } from '../options/options.ts'
import { RetryQueue, retry, retryAfterFailure } from '../timing/retry.ts'
import { blockedTotal, responsiveNow } from '../timing/timeout.ts'
import { Controllers } from '../util/controllers.ts'
import { Events } from './events.ts'
import { type Hold, Reentry } from './reentry.ts'
import { Scheduler } from './scheduler.ts'
import { StartGate } from './start-gate.ts'
import type { Traces } from './traces.ts'

/** Longest time a silent waiter or an unclaimed grant may cost, whatever the ttl. */
const MOST_WAIT_TTL_MS = 10_000

/** What a Holdfast is made of. */
export interface RuntimeOptions {
  readonly engine: Engine
  readonly clock: Clock
  readonly random: Random
  readonly defaults: LeaseSettings
  /** How long a call keeps trying to reach the engine. */
  readonly requestTimeoutMs: number
  /** How long `close` takes at most, once the work has ended. */
  readonly closeTimeoutMs: number
  readonly host: string
  readonly pid: number
  /** Carries along which locks the work that runs now stands inside. */
  readonly context: Context<Hold | undefined>
  /** Tells watchers outside what is under way. */
  readonly traces: Traces
  /** Takes warnings for the people who run the program. */
  readonly warn: Warn
}

/** What the locks and leases of one Holdfast share. */
export class Runtime {
  readonly engine: Engine
  readonly clock: Clock
  readonly random: Random
  readonly defaults: LeaseSettings
  readonly requestTimeoutMs: number
  readonly closeTimeoutMs: number
  readonly events: Events = new Events()
  readonly scheduler: Scheduler
  readonly gate: StartGate
  readonly reentry: Reentry
  readonly traces: Traces
  readonly warn: Warn
  /** For those who wait for news of the engine. */
  readonly controllers: Controllers = new Controllers()
  /** Where callers of this process pass a mutex among themselves, by what they ask for. */
  readonly handovers: Map<string, Handover> = new Map()
  /** Work under way may end before the Holdfast closes; no other work begins. */
  finishing = false
  /** Leases that are held or being given back. */
  #holding = 0
  #isClosed = false
  #resting: (() => void) | undefined
  readonly #host: string
  readonly #pid: number
  readonly #plainAbout: string
  readonly #owed = new Set<Promise<void>>()
  readonly #retries = new RetryQueue()
  readonly #closing = new AbortController()
  readonly #ending = new AbortController()
  readonly #unheard: (() => void) | undefined

  constructor(parts: RuntimeOptions) {
    this.engine = parts.engine
    this.clock = parts.clock
    this.random = parts.random
    this.defaults = parts.defaults
    this.requestTimeoutMs = parts.requestTimeoutMs
    this.closeTimeoutMs = parts.closeTimeoutMs
    this.traces = parts.traces
    this.warn = parts.warn
    this.reentry = new Reentry(parts.context)
    this.scheduler = new Scheduler(parts.engine, parts.clock, parts.traces.renew, this.reentry)
    this.gate = new StartGate(parts.clock, this.scheduler)
    this.#host = parts.host
    this.#pid = parts.pid
    this.#plainAbout = serializeOwnerInfo({ host: parts.host, pid: parts.pid })
    this.#unheard = parts.engine.onLoss?.((cause) =>
      this.reentry.outside(() => this.#loseAll(cause)),
    )
  }

  /** The engine lost what it granted. Waiters ask it again by themselves. */
  #loseAll(cause: EngineError): void {
    for (const tended of this.scheduler.tended) {
      if (tended.leased) tended.stands({ state: 'absent', cause }, this.clock.now())
    }
  }

  /** Whether the Holdfast is being closed or was. */
  get closed(): boolean {
    return this.#isClosed
  }

  /** Aborts when the Holdfast is about to be closed. */
  get closing(): AbortSignal {
    return this.#closing.signal
  }

  /** From here on every call is refused. */
  startClosing(): void {
    this.#isClosed = true
    this.#closing.abort(closedError())
  }

  /** Tells of options that the call does not know. */
  warnUnknownOptions(options: unknown, names: OptionNames): void {
    if (options !== undefined) warnUnknownOptions(options, names, this.warn)
  }

  /** Throws unless the engine serves this kind of lock. */
  assertSupports(kind: Kind, lock: string): void {
    const { name, guarantees } = this.engine
    if (guarantees.kinds.includes(kind)) return
    const why = guarantees.withoutKinds
    throw new UnsupportedError(
      `The ${name} engine serves no lock of kind ${kind}, only ${guarantees.kinds.join(', ')}` +
        `${why === undefined ? '' : `: ${why.replace(/\.$/, '')}`}.`,
      lock,
    )
  }

  /** Why no lock can be asked for now, if that is so. Work under way may take more to get done. */
  closingError(lock: string): HoldfastError | undefined {
    if (this.closed) return closedError(lock)
    return this.finishing && !this.reentry.working ? finishingError(lock) : undefined
  }

  /** A lease begins. */
  holds(): void {
    this.#holding += 1
  }

  /** A lease is over: lost, or its release was answered. */
  rests(): void {
    this.#holding -= 1
    if (this.#holding === 0) this.#resting?.()
  }

  /** Resolves when nothing is held and nothing is being given back. */
  async atRest(): Promise<void> {
    if (this.#holding === 0) return
    await new Promise<void>((resolve) => {
      this.#resting = resolve
    })
  }

  /** Throws once the Holdfast is closed. */
  assertOpen(lock?: string): void {
    if (this.closed) throw closedError(lock)
  }

  /** A new place for a lock, with a fresh identity unless one is given. */
  createEntry(asked: {
    readonly name: string
    readonly shape: Shape
    readonly permits: number
    readonly settings: LeaseSettings
    readonly note?: string | undefined
    readonly identity?: string | undefined
  }): QueueEntry {
    const { name, shape, permits, settings: lease, note, identity } = asked
    const waitTtlMs = Math.min(lease.ttlMs, MOST_WAIT_TTL_MS)
    return {
      name,
      shape,
      permits,
      identity: identity ?? this.random.identity(),
      ttlMs: lease.ttlMs,
      waitTtlMs,
      // A lease that never renews must get its whole life at the grant.
      grantTtlMs: lease.renew ? waitTtlMs : lease.ttlMs,
      minHoldMs: lease.minHoldMs,
      lockDelayMs: lease.lockDelayMs,
      about: this.#about(lease.label, note),
    }
  }

  /** Kept where nobody added anything: it is part of every call that takes a lock. */
  #about(label: string | undefined, note: string | undefined): string {
    if (label === undefined && note === undefined) return this.#plainAbout
    return serializeOwnerInfo({
      host: this.#host,
      pid: this.#pid,
      ...(label === undefined ? {} : { label }),
      ...(note === undefined ? {} : { note }),
    })
  }

  /**
   * Repeats an engine call for up to `requestTimeoutMs`, or until the earlier moment `by`. Rejects
   * with `HOLDFAST_CLOSED` when the Holdfast ends between two tries.
   */
  async withRetry<T>(call: () => Promise<T>, by?: number): Promise<T> {
    const endsAt = responsiveNow(this.clock) + this.requestTimeoutMs
    try {
      return await call()
    } catch (error) {
      return await this.retryAfterFailure(error, call, endsAt, by)
    }
  }

  /**
   * The rest of `reach`, for hot paths that make the first attempt themselves. `endsAt` is a time
   * of `responsiveNow`. `onFailure` receives each failure of the engine.
   */
  retryAfterFailure<T>(
    first: unknown,
    call: () => Promise<T>,
    endsAt: number,
    by: number = Number.POSITIVE_INFINITY,
    onFailure?: (error: EngineError) => void,
  ): Promise<T> {
    const { clock, random } = this
    const until = (): number => Math.min(by, endsAt + blockedTotal(clock))
    const limits = { clock, random, until, signal: this.#ending.signal, queue: this.#retries }
    return retryAfterFailure(first, call, limits, onFailure)
  }

  /**
   * Repeats a release like `reach`, and says whether the place was there. After a lost reply the
   * repeated call finds nothing: the first one had done it.
   */
  async releaseWithRetry(
    release: () => Promise<boolean>,
    by?: number,
    now?: number,
  ): Promise<boolean> {
    const endsAt = responsiveNow(this.clock, now) + this.requestTimeoutMs
    try {
      return await release()
    } catch (error) {
      let isDoubtful = false
      const there = await this.retryAfterFailure(error, release, endsAt, by, ({ outcome }) => {
        isDoubtful ||= outcome !== 'none'
      })
      return there || isDoubtful
    }
  }

  /** Makes `close` wait for work of a caller that was already answered. It must not reject. */
  trackBackground(work: Promise<void>): void {
    const owed = work.finally(() => this.#owed.delete(owed))
    this.#owed.add(owed)
  }

  /**
   * Gives a place back in the background, for callers that were already answered. Repeated until
   * the engine answers or the place has ended by itself.
   */
  releaseInBackground(place: QueueEntry, options?: ReleaseOptions): void {
    const { clock, random } = this
    const longest = Math.max(place.ttlMs + place.lockDelayMs, place.waitTtlMs)
    const endsAt = responsiveNow(clock) + longest + this.requestTimeoutMs
    const leaving = retry(() => this.engine.release(place, options), {
      clock,
      random,
      until: () => endsAt + blockedTotal(clock),
      signal: this.#ending.signal,
      queue: this.#retries,
    })
    this.trackBackground(
      leaving.then(
        () => undefined,
        (error: unknown) => {
          if (!this.#ending.signal.aborted) this.events.emit('error', { name: place.name, error })
        },
      ),
    )
  }

  /**
   * Resolves when the engine knows what calls that were given up until now left behind: the answer
   * of a request under way, and then the release of what it took.
   */
  async settled(): Promise<void> {
    await Promise.all(this.#owed)
    await Promise.all(this.#owed)
  }

  /** Resolves when nothing is owed any more. */
  async settleOwed(): Promise<void> {
    while (this.#owed.size > 0) await Promise.all(this.#owed)
  }

  /** Stops every timer and background call. */
  end(): void {
    this.#unheard?.()
    this.scheduler.close()
    this.#ending.abort(closedError())
  }
}
