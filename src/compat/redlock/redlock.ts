import { EventEmitter } from 'node:events'
import { adopt } from '../../core/admin/adopt.ts'
import { EngineError, LeaseLostError } from '../../core/contract/errors.ts'
import type { Lease } from '../../core/lease/lease.ts'
import { formatValue } from '../../core/options/validation.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { onAbort } from '../../core/util/abort.ts'
import { liveController } from '../../core/util/live-signal.ts'
import type { RedisClient } from '../../engines/redis/index.ts'
import { closeConnections, sharedHoldfast } from '../shared/instances.ts'
import { withRetryBudget } from '../shared/retry-budget.ts'
import {
  type AcquiredResources,
  acquireResources,
  entriesFor,
  explainPermanentKey,
  type ResourceRequest,
} from './acquire.ts'
import { ExecutionError } from './errors.ts'
import { Lock } from './lock.ts'
import { acquireTimeoutMs, checkDuration, extraDriftMs, readSettings } from './settings.ts'
import type { ExecutionResult, RedlockAbortSignal, Settings } from './types.ts'
import { executionError, lockedError, votesFor } from './votes.ts'

interface QuittableClient {
  quit?(): unknown
}

/**
 * The API of `redlock` 5, on one client or a quorum of 3, 5, 7 or 9. It uses the same keys as the
 * original library, so the two exclude each other. The migration guide covers the differences.
 *
 * @example
 * ```ts
 * const redlock = new Redlock([redis])
 * await redlock.using(['report'], 5000, (signal) => sendReport({ signal }))
 * ```
 */
export class Redlock extends EventEmitter {
  readonly clients: Set<RedisClient>
  readonly settings: Settings

  /**
   * Throws Error without a client, RangeError for an unsupported number of clients, and TypeError
   * for an invalid client or custom scripts.
   */
  constructor(
    clients: Iterable<RedisClient>,
    settings: Partial<Settings> = {},
    scripts: Readonly<Record<string, unknown>> = {},
  ) {
    super()
    // As in the original, an `error` event without a listener must not crash the process.
    this.on('error', () => undefined)
    this.clients = new Set(clients)
    if (this.clients.size === 0) {
      throw new Error('Redlock must be instantiated with at least one redis client.')
    }
    const customScript = Object.keys(scripts).find((name) => scripts[name] !== undefined)
    if (customScript !== undefined) {
      throw new TypeError(
        `${customScript} cannot be replaced: Holdfast uses its own scripts. Omit ` +
          `the third argument, got ${formatValue(scripts)}.`,
      )
    }
    this.settings = readSettings(settings)
    // Fail early for invalid clients.
    sharedHoldfast([...this.clients])
  }

  /**
   * Finishes the cleanup of failed calls, then closes Holdfast's connections and the clients. Held
   * locks remain until they expire.
   */
  async quit(): Promise<void> {
    await closeConnections([...this.clients])
    await Promise.all([...this.clients].map((client) => (client as QuittableClient).quit?.()))
  }

  /**
   * Locks all resources or none for `duration` milliseconds (20 to 2147483647), waiting for up to
   * `retryCount * retryDelay`. Rejects with `ExecutionError` on a timeout or a server failure.
   */
  async acquire(
    resources: string[],
    duration: number,
    settings?: Partial<Settings>,
  ): Promise<Lock> {
    checkDuration(duration)
    const request = { resources, duration, renew: false }
    return await this.#acquire(request, settings, (acquired) => {
      const lock = this.#lockFor(acquired, resources, this.#drift(duration, settings))
      for (const lease of acquired.leases) lease.detach()
      acquiredHere.add(lock)
      return lock
    })
  }

  /**
   * Releases the resources. Rejects with `ExecutionError` if one of them is no longer held by this
   * lock, or if the servers are unreachable. In that case the lock expires after its duration.
   */
  async release(lock: Lock, _settings?: Partial<Settings>): Promise<ExecutionResult> {
    lock.expiration = 0
    const runtime = this.#runtime()
    const entries = entriesFor(runtime, requestOf(lock), lock.value)
    // Only a forced release keeps the process that acquired the lock from reclaiming it as lost.
    const isHandedOver = this.clients.size === 1 && !acquiredHere.has(lock)
    const options = { force: isHandedOver && lock.value !== '' }
    const outcomes = await this.#execute(() =>
      Promise.all(
        entries.map(async (entry) => {
          try {
            return await runtime.requests.release(() => runtime.engine.release(entry, options))
          } catch (error) {
            runtime.releaseInBackground(entry, options)
            throw error
          }
        }),
      ),
    )
    const applied = outcomes.filter(Boolean).length
    if (applied < entries.length) this.#throwLocked({ applied, of: entries.length })
    return { attempts: [votesFor(this.clients)] }
  }

  /**
   * Extends a lock to at least `duration` from now, and resolves to its replacement. Rejects with
   * `ExecutionError` if the lock was lost, or if the servers are unreachable (it then stays valid).
   */
  async extend(existing: Lock, duration: number, settings?: Partial<Settings>): Promise<Lock> {
    checkDuration(duration)
    if (existing.expiration < Date.now()) {
      throw new ExecutionError('Cannot extend an already-expired lock.', [])
    }
    const runtime = this.#runtime()
    const request = { ...requestOf(existing), duration }
    const entries = entriesFor(runtime, request, existing.value)
    const found = await this.#execute(() =>
      Promise.all(
        entries.map((entry) => adopt(runtime, entry, { ...runtime.defaults, renew: false })),
      ),
    )
    const leases = found.filter((lease) => lease !== null)
    const acquired = { value: existing.value, leases }
    const lock = this.#lockFor(acquired, existing.resources, this.#drift(duration, settings))
    for (const lease of leases) lease.detach()
    if (leases.length < entries.length) {
      this.#throwLocked({ applied: leases.length, of: entries.length })
    }
    existing.expiration = 0
    if (acquiredHere.has(existing)) acquiredHere.add(lock)
    return lock
  }

  /**
   * Runs `routine` under an automatically renewed lock, and settles with its result. If the lock is
   * lost, the signal aborts with the reason in `signal.error`, and the call rejects with
   * `ExecutionError` even if the routine succeeds. It can also reject like `acquire`.
   */
  using<T>(
    resources: string[],
    duration: number,
    settings: Partial<Settings>,
    routine?: (signal: RedlockAbortSignal) => Promise<T>,
  ): Promise<T>
  using<T>(
    resources: string[],
    duration: number,
    routine: (signal: RedlockAbortSignal) => Promise<T>,
  ): Promise<T>
  async using<T>(
    resources: string[],
    duration: number,
    settingsOrRoutine: Partial<Settings> | ((signal: RedlockAbortSignal) => Promise<T>),
    optionalRoutine?: (signal: RedlockAbortSignal) => Promise<T>,
  ): Promise<T> {
    checkDuration(duration)
    const settings = typeof settingsOrRoutine === 'function' ? undefined : settingsOrRoutine
    const routine = optionalRoutine ?? settingsOrRoutine
    if (typeof routine !== 'function') throw new Error('INVARIANT: routine is not a function.')
    const { automaticExtensionThreshold } = readSettings(settings ?? {}, this.settings)
    if (automaticExtensionThreshold > duration - 100) {
      throw new Error(
        'A lock `duration` must be at least 100ms greater than the ' +
          '`automaticExtensionThreshold` setting.',
      )
    }
    const request = { resources, duration, renew: true }
    return await this.#acquire(request, settings, ({ leases }) => runWith(leases, routine))
  }

  async #acquire<T>(
    request: ResourceRequest,
    settings: Partial<Settings> | undefined,
    start: (acquired: AcquiredResources) => T | Promise<T>,
  ): Promise<T> {
    const runtime = this.#runtime()
    const budgetMs = acquireTimeoutMs(readSettings(settings ?? {}, this.settings))
    let isForeign = false
    const acquired = await this.#execute(() =>
      withRetryBudget(runtime, budgetMs, (timeoutMs) =>
        acquireResources(runtime, request, timeoutMs, start, (occupant) => {
          isForeign ||= occupant?.ours === false
        }),
      ),
    )
    if (acquired !== null) return await acquired.started
    const explanation = isForeign ? await explainPermanentKey(runtime, request.resources) : ''
    this.#throwLocked({ applied: 0, of: request.resources.length }, explanation)
  }

  #lockFor({ value, leases }: AcquiredResources, resources: string[], driftMs: number): Lock {
    const remainingMs = Math.min(...leases.map(({ remainingMs }) => remainingMs)) - driftMs
    const expiration = Math.floor(Date.now() + remainingMs)
    return new Lock(this, resources, value, [votesFor(this.clients)], expiration)
  }

  #drift(duration: number, settings: Partial<Settings> | undefined): number {
    return extraDriftMs(readSettings(settings ?? {}, this.settings), duration)
  }

  #runtime(): Runtime {
    return sharedHoldfast([...this.clients]).runtime
  }

  /** Emits engine failures as `error` events and converts them to `ExecutionError`. */
  async #execute<T>(operation: () => Promise<T>): Promise<T> {
    try {
      return await operation()
    } catch (error) {
      if (error instanceof EngineError) this.emit('error', error)
      throw executionError(this.clients, error)
    }
  }

  #throwLocked(counts: { applied: number; of: number }, explanation?: string): never {
    const error = lockedError(this.clients, counts, explanation)
    this.emit('error', error.cause)
    throw error
  }
}

/** The locks that were not rebuilt from another process's values. */
const acquiredHere = new WeakSet<Lock>()

function requestOf({ resources }: Lock): ResourceRequest {
  return { resources, duration: RELEASE_TTL_MS, renew: false }
}

/** The TTL of a release's entry, which limits its background retries. */
const RELEASE_TTL_MS = 10_000

async function runWith<T>(
  leases: readonly Lease[],
  routine: (signal: RedlockAbortSignal) => Promise<T>,
): Promise<T> {
  const controller = liveController(() => leases.every((lease) => lease.held))
  const signal: RedlockAbortSignal = controller.signal
  const stops = leases.map((lease) =>
    onAbort(lease.signal, () => {
      signal.error ??= lostError(lease.signal.reason)
      controller.abort(signal.error)
    }),
  )
  try {
    const result = await routine(signal)
    const losses = await Promise.all(leases.map((lease) => lease.finish()))
    const loss = losses.find((error) => error !== undefined)
    if (loss !== undefined) throw lostError(loss)
    return result
  } catch (error) {
    await Promise.all(leases.map((lease) => lease.finish()))
    throw error
  } finally {
    for (const stop of stops) stop()
  }
}

function lostError(cause: unknown): ExecutionError {
  const event = cause instanceof LeaseLostError ? 'was lost' : 'was released'
  return new ExecutionError(`The lock ${event} while the routine ran.`, [], { cause })
}
