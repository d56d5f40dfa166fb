import { acquire } from '../acquire/acquire.ts'
import { runInside, runWith } from '../acquire/run.ts'
import { acquireAndStart } from '../acquire/start.ts'
import type { Absent, Shape } from '../contract/engine.ts'
import { AcquireTimeoutError, quote } from '../contract/errors.ts'
import { acquireByHandover } from '../handover/handovers.ts'
import { Lease } from '../lease/lease.ts'
import type { Runtime } from '../lease/runtime.ts'
import { DIRECT_TICKS } from '../lease/start-gate.ts'
import { OF, type OptionNames } from '../options/option-names.ts'
import {
  type AcquireOptions,
  checkFunction,
  type HandoverLimits,
  type LeaseOptions,
  type LeaseSettings,
  leaseSettings,
  type RunOptions,
  runsReentrant,
  waitLimit,
  waitSignal,
  waitsThrough,
} from '../options/options.ts'

/** A lock that is to be taken, and how. */
export interface LockRequest {
  readonly name: string
  readonly shape: Shape
  readonly permits: number
  readonly settings: LeaseSettings
  /** Fresh when absent. The same one must not be given twice. */
  readonly identity?: string
}

/**
 * The verbs that every lock has. A lock object is a name and its defaults: it holds no state, costs
 * nothing on the engine and may be shared by any number of callers. `Extra` are the options that
 * only some locks take.
 */
export class Lock<Extra = unknown> {
  readonly name: string
  readonly #core: Runtime
  readonly #shape: Shape
  readonly #permits: (options: unknown) => number
  readonly #settings: LeaseSettings
  readonly #handover: HandoverLimits | undefined

  /** @internal */
  constructor(
    core: Runtime,
    lock: {
      name: string
      shape: Shape
      permits: (options: unknown) => number
      handover?: HandoverLimits | undefined
    },
    settings: LeaseSettings,
  ) {
    core.assertSupports(lock.shape.kind, lock.name)
    this.name = lock.name
    this.#core = core
    this.#shape = lock.shape
    this.#permits = lock.permits
    this.#settings = settings
    this.#handover = lock.handover
  }

  /**
   * Waits in the line for the lock and resolves to its lease. Rejects with `AcquireTimeoutError`
   * after `timeoutMs`, with the reason of `signal` when that aborts, with `EngineError` when the
   * engine cannot be reached, with `ShapeError` when the name is in use by something else.
   */
  acquire(options?: AcquireOptions & Extra): Promise<Lease> {
    return this.#start(options, this.#isShared ? OF.acquirePermits : OF.acquire, (answer) =>
      this.#granted(answer),
    )
  }

  /** Resolves to a lease, or to `null` when the lock is taken or waited for. Never waits. */
  tryAcquire(options?: LeaseOptions & Extra): Promise<Lease | null> {
    const names = this.#isShared ? OF.tryPermits : OF.tryAcquire
    return this.#start(options, names, (answer) => (answer instanceof Lease ? answer : null), 0)
  }

  /**
   * Acquires, runs `work` with the lease, releases. Resolves to what `work` returned and rejects
   * with what it threw; with `LeaseLostError` when `work` ended well but the lease was lost before
   * (see its `completed` and `result`); and like `acquire` when the lock was not granted. A failing
   * release changes neither. `work` starts only under a valid lease.
   *
   * Inside work that holds the lock already it waits for that work, which waits for it, unless
   * `reentrant` says that it may share the lease.
   */
  async run<T>(
    work: (lease: Lease) => T | PromiseLike<T>,
    options?: RunOptions & Extra,
  ): Promise<T> {
    checkFunction('work', work)
    const core = this.#core
    const names = this.#isShared ? OF.runPermits : OF.run
    if (runsReentrant(options)) {
      core.warnUnknownOptions(options, names)
      // What would be refused outside is refused inside too.
      waitLimit(options)
      leaseSettings(options, this.#settings)
      waitsThrough(options)
      waitSignal(options)?.throwIfAborted()
      if (core.reentry.working && core.gate.isBehind(core.clock.now())) {
        await core.gate.enter(waitSignal(options))
        await core.gate.catchUp()
        core.gate.leave(DIRECT_TICKS)
        waitSignal(options)?.throwIfAborted()
      }
      const held = core.reentry.find(this.name, this.#shape, this.#permits(options))
      if (held !== undefined) return await runInside(core, held, work)
    }
    return await this.#start(options, names, (answer) => {
      const lease = this.#granted(answer)
      return runWith(core, { lease, leases: [lease] }, work)
    })
  }

  /** @internal What is asked for with these options, of the same Holdfast only. */
  request(core: Runtime, options: unknown): LockRequest {
    if (core !== this.#core) {
      throw new RangeError(`The lock ${quote(this.name)} belongs to another Holdfast.`)
    }
    const permits = this.#permits(options)
    return { name: this.name, shape: this.#shape, permits, settings: this.#settings }
  }

  /** @internal Warns of options that a helper built on this lock does not know. */
  readOptions(options: unknown, names: OptionNames): void {
    this.#core.warnUnknownOptions(options, names)
  }

  get #isShared(): boolean {
    return this.#shape.kind === 'semaphore'
  }

  /** Not async: each await between the check of a lease and its user lets other code block. */
  #start<T>(
    options: (AcquireOptions & Extra) | undefined,
    names: OptionNames,
    start: (answer: Lease | Absent) => T | PromiseLike<T>,
    timeoutMs?: number,
  ): Promise<T> {
    try {
      this.#core.warnUnknownOptions(options, names)
      return acquireAndStart(this.#core, {
        timeoutMs: timeoutMs ?? waitLimit(options),
        signal: waitSignal(options),
        acquire: (leftMs) => this.#take(options, leftMs),
        start,
      })
    } catch (error) {
      return Promise.reject(error as Error)
    }
  }

  /** Only a call that does not wait is answered with `absent`. */
  #granted(answer: Lease | Absent): Lease {
    if (answer instanceof Lease) return answer
    throw new AcquireTimeoutError(this.name, 0, { occupant: answer.occupant })
  }

  #take(options: (AcquireOptions & Extra) | undefined, timeoutMs: number): Promise<Lease | Absent> {
    const settings = leaseSettings(options, this.#settings)
    const permits = this.#permits(options)
    const signal = waitSignal(options)
    const place = this.#core.createEntry({ name: this.name, shape: this.#shape, permits, settings })
    const throughOutages = waitsThrough(options)
    const request = { place, keeping: settings, timeoutMs, signal, throughOutages }
    // Who does not wait cannot be passed anything, and a minimum hold keeps it from everybody.
    const passes = this.#handover !== undefined && timeoutMs > 0 && settings.minHoldMs === 0
    return passes
      ? acquireByHandover(this.#core, request, this.#handover)
      : acquire(this.#core, request)
  }
}
