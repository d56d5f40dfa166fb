import { runAndRelease } from '../acquire/run.ts'
import { acquireAndStart } from '../acquire/start.ts'
import { AcquireTimeoutError, quote } from '../contract/errors.ts'
import { AllLease } from '../lease/all-lease.ts'
import type { Runtime } from '../lease/runtime.ts'
import { WRAPPED_TICKS } from '../lease/start-gate.ts'
import { OPTIONS } from '../options/option-names.ts'
import {
  type AcquireOptions,
  type LeaseOptions,
  leaseSettings,
  parseReentrant,
  parseSignal,
  parseThroughOutages,
  parseTimeout,
} from '../options/options.ts'
import { checkFunction, formatValue } from '../options/validation.ts'
import { acquireAll, type Unavailable } from './acquire-all.ts'
import { Lock, type LockRequest } from './lock.ts'
import { Semaphore } from './semaphore.ts'

/** What `holdfast.all` accepts: a lock, a semaphore with a permit count, or a nested `all`. */
export type AllMember =
  | Lock
  | Semaphore
  | { readonly lock: Semaphore; readonly permits: number }
  | AllLocks

/**
 * Several locks, acquired all or nothing. Every caller acquires them in name order, which prevents
 * deadlock. Locks already acquired stay held and renewed during the wait for the next.
 */
export class AllLocks {
  readonly #runtime: Runtime
  readonly #requests: readonly LockRequest[]

  /** @internal */
  constructor(runtime: Runtime, members: readonly AllMember[], options: LeaseOptions | undefined) {
    if (!Array.isArray(members)) {
      throw new TypeError(`locks must be an array, got ${formatValue(members)}.`)
    }
    const requests = members.flatMap((member, index) => requestsOf(runtime, member, index))
    if (requests.length === 0) throw new RangeError('locks must hold at least one lock.')
    requests.sort((a, b) => (a.name < b.name ? -1 : 1))
    for (const [index, { name }] of requests.entries()) {
      if (requests[index + 1]?.name !== name) continue
      throw new RangeError(
        `locks must name each lock once, got ${quote(name)} twice. For several permits of a ` +
          'semaphore write { lock, permits }; a write lock includes the read lock.',
      )
    }
    runtime.warnUnknownOptions(options, OPTIONS.lock)
    this.#runtime = runtime
    this.#requests = applyOptions(requests, options)
  }

  /** The lock names, in acquisition order. */
  get names(): readonly string[] {
    return this.#requests.map(({ name }) => name)
  }

  /**
   * Waits for all locks and resolves to a combined lease. `timeoutMs` covers the whole call. On
   * failure it releases the locks acquired so far and rejects like `Lock.acquire`. If a lease is
   * lost during the wait, it starts over.
   */
  async acquire(options?: AcquireOptions): Promise<AllLease> {
    this.#runtime.warnUnknownOptions(options, OPTIONS.acquire)
    const timeoutMs = parseTimeout(options)
    return await this.#start(options, timeoutMs, (result) => requireLease(result, timeoutMs))
  }

  /** Resolves to a lease, or to `null` if any of the locks is not available immediately. */
  async tryAcquire(options?: LeaseOptions): Promise<AllLease | null> {
    this.#runtime.warnUnknownOptions(options, OPTIONS.tryAcquire)
    return await this.#start(options, 0, (result) => (result instanceof AllLease ? result : null))
  }

  /** Acquires all locks, runs `work`, then releases them. See `Lock.run`. */
  async run<T>(
    work: (lease: AllLease) => T | PromiseLike<T>,
    options?: AcquireOptions,
  ): Promise<T> {
    checkFunction('work', work)
    if (parseReentrant(options)) {
      throw new TypeError('reentrant is for single locks: all() cannot share their leases.')
    }
    this.#runtime.warnUnknownOptions(options, OPTIONS.run)
    const timeoutMs = parseTimeout(options)
    return await this.#start(options, timeoutMs, (result) => {
      const lease = requireLease(result, timeoutMs)
      return runAndRelease(this.#runtime, lease, lease.leases, work)
    })
  }

  /** @internal */
  requests(runtime: Runtime): readonly LockRequest[] {
    if (runtime !== this.#runtime) {
      throw new RangeError('The locks of all() belong to another Holdfast.')
    }
    return this.#requests
  }

  #start<T>(
    options: AcquireOptions | undefined,
    timeoutMs: number,
    start: (result: AllLease | Unavailable) => T | PromiseLike<T>,
  ): Promise<T> {
    const runtime = this.#runtime
    const signal = parseSignal(options)
    const requests = applyOptions(this.#requests, options)
    const throughOutages = parseThroughOutages(options)
    const limits = { timeoutMs, until: runtime.clock.now() + timeoutMs, signal, throughOutages }
    return acquireAndStart(runtime, {
      ticks: WRAPPED_TICKS,
      timeoutMs,
      signal,
      acquire: () => acquireAll(runtime, requests, limits),
      start,
    })
  }
}

function applyOptions(requests: readonly LockRequest[], options?: LeaseOptions): LockRequest[] {
  return requests.map((lock) => ({ ...lock, settings: leaseSettings(options, lock.settings) }))
}

function requireLease(result: AllLease | Unavailable, timeoutMs: number): AllLease {
  if (result instanceof AllLease) return result
  throw new AcquireTimeoutError(result.name, timeoutMs, result)
}

function requestsOf(runtime: Runtime, member: unknown, index: number): readonly LockRequest[] {
  if (member instanceof AllLocks) return member.requests(runtime)
  if (member instanceof Lock) return [member.request(runtime, undefined)]
  const { lock } = (member ?? {}) as { lock?: unknown }
  if (lock instanceof Semaphore) {
    runtime.warnUnknownOptions(member, OPTIONS.member)
    return [lock.request(runtime, member)]
  }
  throw new TypeError(
    `locks[${index}] must be a mutex, a semaphore, { lock, permits } of a semaphore, the read or ` +
      `write lock of a read-write lock, or all(), got ${formatValue(member)}.`,
  )
}
