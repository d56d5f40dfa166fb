import { runWith } from '../acquire/run.ts'
import { acquireAndStart } from '../acquire/start.ts'
import { AcquireTimeoutError, quote } from '../contract/errors.ts'
import type { Runtime } from '../lease/runtime.ts'
import { WRAPPED_TICKS } from '../lease/start-gate.ts'
import { OF } from '../options/option-names.ts'
import {
  type AcquireOptions,
  checkFunction,
  formatValue,
  type LeaseOptions,
  leaseSettings,
  runsReentrant,
  waitLimit,
  waitSignal,
  waitsThrough,
} from '../options/options.ts'
import { acquireAll, type Unavailable } from './all-attempt.ts'
import { AllLease } from './all-lease.ts'
import { Lock, type LockRequest } from './lock.ts'
import { Semaphore } from './semaphore.ts'

/** One of several locks: a lock, a semaphore with permits, or several locks again. */
export type AllMember =
  | Lock
  | Semaphore
  | { readonly lock: Semaphore; readonly permits: number }
  | AllLocks

/**
 * Several locks as one: all or nothing. They are taken one after the other in the order of their
 * names, which is the same for everybody, so that no two callers wait for each other. Those already
 * taken are kept alive, and keep others out, while the next is waited for.
 */
export class AllLocks {
  readonly #core: Runtime
  readonly #requests: readonly LockRequest[]

  /** @internal */
  constructor(core: Runtime, members: readonly AllMember[], options: LeaseOptions | undefined) {
    if (!Array.isArray(members)) {
      throw new TypeError(`locks must be an array, got ${formatValue(members)}.`)
    }
    const requests = members.flatMap((member, index) => requestsOf(core, member, index))
    if (requests.length === 0) throw new RangeError('locks must hold at least one lock.')
    requests.sort((one, other) => (one.name < other.name ? -1 : 1))
    for (const [index, { name }] of requests.entries()) {
      if (requests[index + 1]?.name !== name) continue
      throw new RangeError(
        `locks must name each lock once, got ${quote(name)} twice. For several permits of a ` +
          'semaphore write { lock, permits }; a write lock includes the read lock.',
      )
    }
    core.warnUnknownOptions(options, OF.lock)
    this.#core = core
    this.#requests = requests.map((request) => ({
      ...request,
      settings: leaseSettings(options, request.settings),
    }))
  }

  /** Names of the locks, in the order in which they are taken. */
  get names(): readonly string[] {
    return this.#requests.map(({ name }) => name)
  }

  /**
   * Waits until all locks are had and resolves to one lease for them. Rejects like `Lock.acquire`,
   * for the lock at which it failed; `timeoutMs` counts for all together. Whatever was taken until
   * then is given back. A lock that is lost while the next is waited for starts it all over.
   */
  async acquire(options?: AcquireOptions): Promise<AllLease> {
    this.#core.warnUnknownOptions(options, OF.acquire)
    const timeoutMs = waitLimit(options)
    return await this.#start(options, timeoutMs, (answer) => granted(answer, timeoutMs))
  }

  /** Resolves to a lease, or to `null` when one of the locks is taken or waited for. */
  async tryAcquire(options?: LeaseOptions): Promise<AllLease | null> {
    this.#core.warnUnknownOptions(options, OF.tryAcquire)
    return await this.#start(options, 0, (answer) => (answer instanceof AllLease ? answer : null))
  }

  /** Acquires, runs `work` with the lease, releases. See `Lock.run`. */
  async run<T>(
    work: (lease: AllLease) => T | PromiseLike<T>,
    options?: AcquireOptions,
  ): Promise<T> {
    checkFunction('work', work)
    if (runsReentrant(options)) {
      throw new TypeError('reentrant is for single locks: all() cannot share their leases.')
    }
    this.#core.warnUnknownOptions(options, OF.run)
    const timeoutMs = waitLimit(options)
    return await this.#start(options, timeoutMs, (answer) => {
      const lease = granted(answer, timeoutMs)
      return runWith(this.#core, { lease, leases: lease.leases }, work)
    })
  }

  /** @internal */
  requests(core: Runtime): readonly LockRequest[] {
    if (core !== this.#core) throw new RangeError('The locks of all() belong to another Holdfast.')
    return this.#requests
  }

  #start<T>(
    options: AcquireOptions | undefined,
    timeoutMs: number,
    start: (answer: AllLease | Unavailable) => T | PromiseLike<T>,
  ): Promise<T> {
    const core = this.#core
    const signal = waitSignal(options)
    const requests = this.#requests.map((request) => ({
      ...request,
      settings: leaseSettings(options, request.settings),
    }))
    const throughOutages = waitsThrough(options)
    const limits = { timeoutMs, until: core.clock.now() + timeoutMs, signal, throughOutages }
    return acquireAndStart(core, {
      ticks: WRAPPED_TICKS,
      timeoutMs,
      signal,
      acquire: () => acquireAll(core, requests, limits),
      start,
    })
  }
}

function granted(answer: AllLease | Unavailable, timeoutMs: number): AllLease {
  if (answer instanceof AllLease) return answer
  throw new AcquireTimeoutError(answer.name, timeoutMs, { occupant: answer.occupant })
}

function requestsOf(core: Runtime, member: unknown, index: number): readonly LockRequest[] {
  if (member instanceof AllLocks) return member.requests(core)
  if (member instanceof Lock) return [member.request(core, undefined)]
  const { lock } = (member ?? {}) as { lock?: unknown }
  if (lock instanceof Semaphore) {
    core.warnUnknownOptions(member, OF.member)
    return [lock.request(core, member)]
  }
  throw new TypeError(
    `locks[${index}] must be a mutex, a semaphore, { lock, permits } of a semaphore, the read or ` +
      `write lock of a read-write lock, or all(), got ${formatValue(member)}.`,
  )
}
