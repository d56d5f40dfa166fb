/// <reference lib="esnext.disposable" preserve="true" />

import { diagnose } from './admin/diagnosis.ts'
import {
  type BreakReport,
  type ForceReleaseOptions,
  forceRelease,
  inspect,
  type ListOptions,
  type LockReport,
  list,
  type NamesOptions,
  names,
} from './admin/inspection.ts'
import { sleep } from './contract/clock.ts'
import type { Engine, LockPage } from './contract/engine.ts'
import type { Finding } from './contract/finding.ts'
import type { HoldfastEvents, Listener } from './lease/events.ts'
import { Runtime, type RuntimeOptions } from './lease/runtime.ts'
import { AllLocks, type AllMember } from './locks/all.ts'
import { Election } from './locks/election.ts'
import { Mutex } from './locks/mutex.ts'
import { ReadWriteLock } from './locks/read-write-lock.ts'
import { Semaphore, type SemaphoreOptions } from './locks/semaphore.ts'
import { OF, type OptionNames } from './options/option-names.ts'
import {
  checkFunction,
  checkInteger,
  checkName,
  checkObject,
  formatValue,
  handoverLimits,
  type LeaseOptions,
  type LeaseSettings,
  leaseSettings,
  MAX_MS,
  type MutexOptions,
} from './options/options.ts'
import { onAbort } from './util/abort.ts'

const EVENTS = [
  'waiting',
  'stalled',
  'resumed',
  'granted',
  'jeopardy',
  'secured',
  'lost',
  'released',
  'error',
] as const

/** How a Holdfast is closed. */
export interface CloseOptions {
  /**
   * How long work under way may go on before its locks are given back: 0 to 2147483647, 0 by
   * default.
   */
  readonly finishMs?: number | undefined
}

/** Locks on one engine. Make one per process with `connect` or `createHoldfast`, and close it. */
export class Holdfast implements AsyncDisposable {
  readonly #core: Runtime
  #closing: Promise<void> | undefined
  /** Aborts when work under way has had its time. */
  readonly #finished = new AbortController()

  /** @internal */
  constructor(parts: RuntimeOptions) {
    this.#core = new Runtime(parts)
  }

  /** @internal What its locks share, for the faces that stand on them. */
  get runtime(): Runtime {
    return this.#core
  }

  /** The engine that the locks stand on. */
  get engine(): Engine {
    return this.#core.engine
  }

  /**
   * The exclusive lock of this name: 1 byte to 1 KiB of UTF-8, any characters. Costs nothing and
   * changes nothing; `options` are defaults for its leases.
   */
  mutex(name: string, options?: MutexOptions): Mutex {
    checkName(name)
    const settings = this.#settings(options, OF.mutex)
    const limits = handoverLimits(options)
    if (limits !== undefined && options?.handover !== true) {
      this.#core.warnUnknownOptions(options?.handover, OF.handover)
    }
    return new Mutex(this.#core, name, settings, limits)
  }

  /**
   * The lock of this name that leases share, up to `capacity` permits together. Where processes name
   * different capacities, each call goes by its own: it is granted when no more permits are taken
   * then than that. Throws `UnsupportedError` where the engine has no semaphores.
   */
  semaphore(name: string, options: SemaphoreOptions): Semaphore {
    checkName(name)
    checkObject('options', options)
    return new Semaphore(this.#core, name, options.capacity, this.#settings(options, OF.semaphore))
  }

  /**
   * The lock of this name that many readers or one writer hold. Throws `UnsupportedError` where the
   * engine has none.
   */
  readWriteLock(name: string, options?: LeaseOptions): ReadWriteLock {
    checkName(name)
    return new ReadWriteLock(this.#core, name, this.#settings(options))
  }

  /**
   * Several locks of this Holdfast as one, all or nothing, without deadlock: mutexes, semaphores
   * (`{ lock, permits }` for more than one permit), read and write locks, and others made with
   * `all`, in any order. `options` go before those of the locks. Throws RangeError when one lock is
   * named twice.
   */
  all(locks: readonly AllMember[], options?: LeaseOptions): AllLocks {
    return new AllLocks(this.#core, locks, options)
  }

  /**
   * The election of this name, in which one of many candidates leads. Throws `UnsupportedError`
   * where the engine has none.
   */
  election(name: string, options?: LeaseOptions): Election {
    checkName(name)
    return new Election(this.#core, name, this.#settings(options))
  }

  /** Who holds the lock and who waits for it, without touching it; `null` when nobody does. */
  inspect(name: string): Promise<LockReport | null>
  async inspect(name: string, ...unused: readonly unknown[]): Promise<LockReport | null> {
    this.#core.warnUnknownOptions(unused[0], OF.inspect)
    checkName(name)
    return await inspect(this.#core, name)
  }

  /**
   * A page of the names of held locks. Locks that come and go meanwhile may be missed, and one name
   * may stand on two pages.
   */
  async list(options: ListOptions = {}): Promise<LockPage> {
    this.#core.warnUnknownOptions(options, OF.list)
    return await list(this.#core, options)
  }

  /** The names of held locks, page after page, each once. Rejects like `list`. */
  names(options: NamesOptions = {}): AsyncIterableIterator<string> {
    this.#core.warnUnknownOptions(options, OF.list)
    return names(this.#core, options)
  }

  /**
   * Breaks the leases that are there, and ends a minimum hold or a lock delay. The next waiters are
   * granted at once, with larger fences. A holder that was broken is told by a `LeaseLostError` with
   * the reason `refused`, at once when it is one of this Holdfast, else at its next renewal: until
   * then it may go on writing, so let the resource refuse smaller fences. Resolves to who was
   * broken; nobody when the lock was free. With `only` nobody else is broken, also where another
   * holds the lock by then. Rejects with `EngineError` when the engine cannot be reached.
   */
  async forceRelease(name: string, options: ForceReleaseOptions = {}): Promise<BreakReport> {
    checkName(name)
    this.#core.warnUnknownOptions(options, OF.forceRelease)
    return await forceRelease(this.#core, name, options)
  }

  /**
   * What endangers the promises here, the worst first; empty when nothing was found. Looks at the
   * engine and at what is around it, takes a lock of its own and gives it back. It needs no further
   * rights: what it may not ask is a finding too. An engine that does not answer is a finding.
   */
  diagnose(): Promise<readonly Finding[]>
  async diagnose(...unused: readonly unknown[]): Promise<readonly Finding[]> {
    this.#core.warnUnknownOptions(unused[0], OF.diagnose)
    this.#core.assertOpen()
    return await diagnose(this.#core)
  }

  /**
   * Calls `listener` at each `event` until the returned function is called. A listener that throws
   * is reported as an `error` event.
   */
  on<K extends keyof HoldfastEvents>(event: K, listener: Listener<K>): () => void {
    if (!EVENTS.includes(event)) {
      throw new RangeError(`event must be one of ${EVENTS.join(', ')}, got ${formatValue(event)}.`)
    }
    checkFunction('listener', listener)
    return this.#core.events.on(event, listener)
  }

  /**
   * Releases every lease (its signal aborts), settles every waiting call with `HOLDFAST_CLOSED`,
   * and closes the connections that Holdfast made, so that the process can exit. Never rejects, and
   * takes at most `closeTimeoutMs` when the engine does not answer: what could not be given back
   * then ends with its ttl. Calling it again is harmless.
   *
   * With `finishMs` it first waits for that long until every lease has been released, as at the end
   * of `run`. Meanwhile they renew themselves, work inside `run` may take further locks, and every
   * other call for a lock rejects with `HOLDFAST_CLOSED`. Another call with a smaller `finishMs`
   * ends that sooner.
   */
  close(options: CloseOptions = {}): Promise<void> {
    // Handed to somebody as a callback, it may be called with anything. Without a default the
    // function had a length, and jest would wait for it to call `done`.
    const finishMs = (options as CloseOptions | null)?.finishMs
    this.#core.warnUnknownOptions(options, OF.close)
    if (finishMs !== undefined) this.#finishWithin(finishMs)
    this.#closing ??= this.#close()
    return this.#closing
  }

  /** Same as `close`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  #settings(options: LeaseOptions | undefined, names: OptionNames = OF.lock): LeaseSettings {
    const settings = leaseSettings(options, this.#core.defaults)
    this.#core.warnUnknownOptions(options, names)
    return settings
  }

  /** The time that work under way has to end; the shortest that was asked for counts. */
  #finishWithin(finishMs: number): void {
    checkInteger('finishMs', finishMs, 0, MAX_MS)
    const core = this.#core
    if (core.closed) return
    core.finishing = true
    void sleep(core.clock, finishMs, core.closing).then(
      () => this.#finished.abort(),
      () => undefined,
    )
  }

  async #close(): Promise<void> {
    const core = this.#core
    if (core.finishing) await this.#finish()
    core.startClosing()
    const { clock } = core
    const until = clock.now() + core.closeTimeoutMs
    const patience = new AbortController()
    const patient = sleep(clock, core.closeTimeoutMs, patience.signal).catch(() => undefined)
    await Promise.race([this.#leave(), patient])
    core.end()
    const closing = this.#closeEngine(Math.max(0, until - clock.now()))
    await Promise.race([closing, patient])
    patience.abort()
  }

  /** An engine of the user's own may do it at once, or throw. */
  async #closeEngine(withinMs: number): Promise<void> {
    const { engine, events } = this.#core
    try {
      await engine.close(withinMs)
    } catch (error) {
      events.emit('error', { name: undefined, error })
    }
  }

  /** Resolves when the work is done, or when its time is over. */
  async #finish(): Promise<void> {
    const core = this.#core
    for (const tended of core.scheduler.tended) if (!tended.working) void tended.shutdown()
    const over = new Promise<void>((resolve) => onAbort(this.#finished.signal, resolve))
    await Promise.race([core.atRest(), over])
  }

  /** Resolves when the engine knows that nothing of this Holdfast is held any more. */
  async #leave(): Promise<void> {
    const core = this.#core
    await Promise.all(core.scheduler.tended.map((tended) => tended.shutdown()))
    await core.atRest()
    await core.settleOwed()
  }
}
