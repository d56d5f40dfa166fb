import { acquire } from '../acquire/acquire.ts'
import type { AcquireRequest } from '../acquire/request.ts'
import { sleep } from '../contract/clock.ts'
import type { Absent, Recovery } from '../contract/engine.ts'
import { AcquireTimeoutError, EngineError, quote, UnsupportedError } from '../contract/errors.ts'
import { parseOwnerInfo } from '../contract/owner-info.ts'
import { Lease } from '../lease/lease.ts'
import { type OptionNames, optionNames } from '../options/option-names.ts'
import {
  type AcquireOptions,
  checkLeaseOptions,
  type LeaseSettings,
  MIN_TTL_MS,
  optionalDuration,
  parseSignal,
  parseThroughOutages,
  parseTimeout,
} from '../options/options.ts'
import { checkObject, checkString, outOfRange } from '../options/validation.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { backoffMs } from '../timing/backoff.ts'
import { abortable, anySignal } from '../util/abort.ts'
import { FailureSeries } from '../warnings/failure-series.ts'
import { OwnerEntries, type Ownership, POLL_MS } from './owner-entries.ts'

const FIRST_POLL_MS = 10

/** How often a call starts over because its grant ended before the engine confirmed it. */
const MAX_ATTEMPTS = 10

/** Options of `OwnedLock.tryAcquire` and `OwnedLock.extend`. */
export type OwnedOptions = Pick<AcquireOptions, 'ttlMs' | 'signal'>

/** Options of `OwnedLock.acquire`. */
export type OwnedAcquireOptions = Pick<
  AcquireOptions,
  'ttlMs' | 'signal' | 'timeoutMs' | 'throughOutages'
>

const ACQUIRE = optionNames<OwnedAcquireOptions>('ownedBy().acquire', {
  ttlMs: true,
  signal: true,
  timeoutMs: true,
  throughOutages: true,
})
const EXTEND = optionNames<OwnedOptions>('ownedBy().tryAcquire and extend', {
  ttlMs: true,
  signal: true,
})
const RELEASE = optionNames<Pick<OwnedOptions, 'signal'>>('ownedBy().release', {
  signal: true,
})

type Limits = Pick<AcquireRequest, 'timeoutMs' | 'signal' | 'throughOutages'> & {
  /** The timeout that the user has set, if any. */
  readonly chosenTimeoutMs?: number | undefined
}

/**
 * A mutex that belongs to a user or workflow instead of a process. Any process can act for the
 * owner, and calls with the same owner do not exclude each other. Nothing renews the lock: it ends
 * after its TTL or on `release`, but not when a process exits or calls `close`.
 *
 * `ttlMs`, `timeoutMs` and `label` default to those of the mutex. Its other options do not apply.
 */
export class OwnedLock {
  readonly name: string
  readonly owner: string
  readonly #runtime: Runtime
  readonly #defaultTtlMs: number
  readonly #defaultTimeoutMs: number | undefined
  readonly #entries: OwnerEntries

  /** @internal */
  constructor(runtime: Runtime, name: string, owner: string, settings: LeaseSettings) {
    checkString('owner', owner)
    if (owner === '') throw outOfRange('owner must not be empty.')
    if (runtime.engine.guarantees.owned !== true) {
      throw new UnsupportedError(
        `Lock ${quote(name)} cannot have an owner on the ${runtime.engine.name} engine. ` +
          'Use any built-in engine except the quorum.',
        name,
      )
    }
    this.name = name
    this.owner = owner
    this.#runtime = runtime
    this.#defaultTtlMs = settings.ttlMs
    this.#defaultTimeoutMs = settings.timeoutMs
    this.#entries = new OwnerEntries(runtime, name, owner, settings)
  }

  /**
   * Waits until the owner holds the lock for at least `ttlMs`. If the owner already holds it, this
   * extends it. Rejects like `Lock.acquire`. After an `EngineError` the owner may hold the lock.
   */
  async acquire(options: OwnedAcquireOptions = {}): Promise<Ownership> {
    const { ttlMs, signal } = this.#parse(options, ACQUIRE)
    const timeoutMs = parseTimeout(options, this.#defaultTimeoutMs)
    const result = await this.#acquire(ttlMs, {
      timeoutMs,
      chosenTimeoutMs: options.timeoutMs ?? this.#defaultTimeoutMs,
      signal,
      throughOutages: parseThroughOutages(options),
    })
    if ('state' in result) throw new AcquireTimeoutError(this.name, timeoutMs, result)
    return result
  }

  /** Like `acquire`, but resolves to `null` if others hold the lock or a recovery pause applies. */
  async tryAcquire(options: OwnedOptions = {}): Promise<Ownership | null> {
    const { ttlMs, signal } = this.#parse(options, EXTEND)
    const result = await this.#acquire(ttlMs, { timeoutMs: 0, signal })
    return 'state' in result ? null : result
  }

  /**
   * Makes the lock last at least `ttlMs` from now; it never shortens it. Resolves to `null` if the
   * owner does not hold the lock. It waits for a server-wide recovery pause to end.
   */
  async extend(options: OwnedOptions = {}): Promise<Ownership | null> {
    const { ttlMs, signal } = this.#parse(options, EXTEND)
    return await this.#runtime.brake.apply(() =>
      this.#entries.extendAfterRecovery(ttlMs, this.#defaultTtlMs, signal),
    )
  }

  /**
   * Releases the lock, however often it was acquired. Resolves to `false` if the owner does not
   * hold it. It waits for a server-wide recovery pause to end. If it fails or is aborted, it rejects
   * once its request can no longer take effect, which can take a few seconds.
   */
  async release(options: Pick<OwnedOptions, 'signal'> = {}): Promise<boolean> {
    const { signal } = this.#parse(options, RELEASE)
    const identity = await this.#runtime.brake.apply(() =>
      abortable(signal, () => this.#entries.findAfterRecovery(signal)),
    )
    if (identity === undefined) return false
    return await this.#entries.release(identity, signal)
  }

  #parse(options: OwnedOptions, names: OptionNames) {
    if (names.all.has('ttlMs')) checkLeaseOptions(options)
    else checkObject('options', options)
    this.#runtime.checkOptionNames(options, names)
    const ttlMs = optionalDuration('ttlMs', options.ttlMs, MIN_TTL_MS) ?? this.#defaultTtlMs
    return { ttlMs, signal: parseSignal(options) }
  }

  async #acquire(ttlMs: number, limits: Limits): Promise<Ownership | Absent> {
    const { brake, clock, engine } = this.#runtime
    const deadline = clock.now() + limits.timeoutMs
    let { timeoutMs } = limits
    let series: FailureSeries | undefined
    const find = (): Promise<Lease | string | Absent> =>
      timeoutMs > 0 ? this.#wait(ttlMs, { ...limits, timeoutMs }) : this.#try(ttlMs, limits.signal)
    for (let attempts = 0; attempts < MAX_ATTEMPTS;) {
      const found = await brake.apply(find, isAbsent)
      if (isAbsent(found)) return found
      try {
        const ownership = await (typeof found === 'string'
          ? this.#entries.extend(found, ttlMs, deadline, limits.signal)
          : this.#entries.replace(found, ttlMs))
        if (ownership !== null) return ownership
        attempts += 1
      } catch (error) {
        const isOutage = error instanceof EngineError && error.transient
        if (!isOutage || !limits.throughOutages || clock.now() >= deadline) throw error
        series ??= new FailureSeries(this.#runtime, 'Acquiring')
        series.add(this.name, error)
      }
      timeoutMs = Math.max(0, Math.ceil(deadline - clock.now()))
    }
    throw new EngineError({
      engine: engine.name,
      operation: 'acquire',
      outcome: 'unknown',
      transient: false,
      problem: `${MAX_ATTEMPTS} grants ended before they were confirmed; raise ttlMs`,
      lock: this.name,
    })
  }

  /** Resolves to a placeholder, or to the identity under which the owner already holds the lock. */
  async #try(ttlMs: number, signal: AbortSignal | undefined): Promise<Lease | string | Absent> {
    const { clock, requestTimeoutMs } = this.#runtime
    const deadline = clock.now() + requestTimeoutMs
    for (let polls = 0; ; polls++) {
      const result = await acquire(this.#runtime, {
        ...this.#entries.placeholder(ttlMs),
        timeoutMs: 0,
        signal,
      })
      if (result instanceof Lease) return result
      const { occupant } = result
      const { owner, note } = parseOwnerInfo(occupant?.about ?? '')
      // An engine may restore the lock after data loss only when it is inspected.
      if (occupant === undefined || owner === this.owner) {
        const { identity, recovery } = await abortable(signal, () => this.#entries.find())
        return recovery ? { ...result, recovery } : (identity ?? occupant?.identity ?? result)
      }
      // Another call for this owner is two round trips from success.
      if (note !== this.#entries.placeholderNote || clock.now() >= deadline) return result
      await sleep(clock, backoffMs(polls, FIRST_POLL_MS, POLL_MS), signal)
    }
  }

  /** Like `#try`, but queues the placeholder until it is granted or the owner holds the lock. */
  async #wait(
    ttlMs: number,
    { signal, chosenTimeoutMs, ...limits }: Limits,
  ): Promise<Lease | string | Absent> {
    const done = new AbortController()
    const [cancel, dispose] = anySignal(signal ? [signal, done.signal] : [done.signal])
    let identity: string | undefined
    let recovery: Recovery | undefined
    const poll = async (): Promise<void> => {
      for (let polls = 0; !cancel.aborted; polls++) {
        // The queued call reports a lasting failure.
        const listing = await this.#entries.find().catch(() => undefined)
        recovery = listing?.recovery
        identity = recovery ? undefined : listing?.identity
        if (identity !== undefined) return done.abort()
        await sleep(this.#runtime.clock, backoffMs(polls, FIRST_POLL_MS, POLL_MS), cancel).catch(
          () => undefined,
        )
      }
    }
    try {
      const request = {
        ...this.#entries.placeholder(ttlMs, chosenTimeoutMs),
        ...limits,
        signal: cancel,
      }
      return await acquire(this.#runtime, { ...request, onQueued: () => void poll() })
    } catch (error) {
      if (identity !== undefined) return identity
      if (recovery === undefined || !(error instanceof AcquireTimeoutError)) throw error
      // The placeholder only saw a holder, who may be this owner.
      return { state: 'absent', recovery }
    } finally {
      done.abort()
      dispose()
    }
  }
}

function isAbsent(found: Lease | string | Absent): found is Absent {
  return typeof found !== 'string' && !(found instanceof Lease)
}
