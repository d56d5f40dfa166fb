import type { Random } from '../contract/clock.ts'
import type { Engine } from '../contract/engine.ts'
import { closedError, type EngineError } from '../contract/errors.ts'
import { RetryQueue, retryAfterFailure } from '../timing/retry.ts'
import { blockedTotal, responsiveNow } from '../timing/timeout.ts'
import { type LimiterSettings, type RequestInfo, RequestLimiter } from './request-limiter.ts'

/** Enough to keep a distant server busy, and few enough for it to reply well within a timeout. */
export const MAX_IN_FLIGHT = 1000

/** Retries have their own, smaller limit: they neither add to an overload nor delay new calls. */
export const MAX_RETRIES_IN_FLIGHT = 250

/** Failures are costly, so a backlog of fast ones would otherwise keep the event loop blocked. */
const RETRY_PAUSE_MS = 100

interface RequestSettings extends LimiterSettings {
  readonly engine: Engine
  readonly random: Random
  readonly connectRemainingMs?: (() => number) | undefined
}

export interface RetryOptions extends RequestInfo {
  /** When to stop retrying at the latest. */
  readonly deadline?: number | undefined
  /** How long to retry. Default: `requestTimeoutMs`. */
  readonly retryForMs?: number
  /** Receives each `EngineError`. */
  readonly onFailure?: (error: EngineError) => void
}

interface Limiters {
  readonly first: RequestLimiter
  readonly retries: RequestLimiter
}

const ANY_REQUEST: RetryOptions = { operation: 'request' }

/**
 * Sends the engine calls of one Holdfast, with backpressure and retries. Scheduled renewals do not
 * come through here, so they never wait behind other calls.
 */
export class ThrottledRequests {
  readonly #settings: RequestSettings
  readonly #shards = new Map<string, Limiters>()
  readonly #paused = new RetryQueue()
  readonly #closed = new AbortController()

  constructor(settings: RequestSettings) {
    this.#settings = settings
  }

  /** The latest `RequestLimiter.progressedAt` of any shard. */
  get progressedAt(): number {
    return Math.max(...[...this.#shards.values()].map(({ first }) => first.progressedAt))
  }

  get closed(): boolean {
    return this.#closed.signal.aborted
  }

  /** For first attempts. Hot paths use it directly, and call `retry` only after a failure. */
  limiterFor(lock: string | undefined): RequestLimiter {
    return this.#limitersFor(lock).first
  }

  #limitersFor(lock: string | undefined): Limiters {
    const settings = this.#settings
    const shard = (lock && settings.engine.shardOf?.(lock)) ?? ''
    let limiters = this.#shards.get(shard)
    if (limiters === undefined) {
      limiters = {
        first: new RequestLimiter(settings, MAX_IN_FLIGHT),
        retries: new RequestLimiter(settings, MAX_RETRIES_IN_FLIGHT, RETRY_PAUSE_MS),
      }
      this.#shards.set(shard, limiters)
    }
    return limiters
  }

  /** Makes an idempotent call and retries transient failures, until `close` is called. */
  async withRetry<T>(call: () => Promise<T>, options: RetryOptions = ANY_REQUEST): Promise<T> {
    const startedAt = responsiveNow(this.#settings.clock)
    try {
      return await this.limiterFor(options.lock).send(call, options)
    } catch (error) {
      return await this.retry(error, call, startedAt, options)
    }
  }

  /** The remaining attempts. `startedAt` is the time of the call on the `responsiveNow` scale. */
  retry<T>(
    firstError: unknown,
    call: () => Promise<T>,
    startedAt: number,
    options: RetryOptions,
  ): Promise<T> {
    const { clock, random, requestTimeoutMs, connectRemainingMs } = this.#settings
    const { deadline = Number.POSITIVE_INFINITY, retryForMs = requestTimeoutMs } = options
    const { first, retries } = this.#limitersFor(options.lock)
    // Waiting for a slot is not an outage, as long as the engine kept replying.
    const endsAt = Math.max(startedAt, first.advancedAt) + retryForMs
    const until = (): number => {
      const connectEndsAt = clock.now() + (connectRemainingMs?.() ?? 0)
      return Math.min(deadline, Math.max(connectEndsAt, endsAt + blockedTotal(clock)))
    }
    const limits = { clock, random, until, signal: this.#closed.signal, queue: this.#paused }
    const attempt = (): Promise<T> => retries.send(call, options)
    return retryAfterFailure(firstError, attempt, limits, options.onFailure)
  }

  /** Retries a release and resolves to whether the entry existed. */
  release(call: () => Promise<boolean>, lock?: string, deadline?: number): Promise<boolean> {
    const startedAt = responsiveNow(this.#settings.clock)
    const info = { operation: 'release', lock, deadline }
    return this.limiterFor(lock)
      .send(call, info)
      .catch((error: unknown) => this.retryRelease(error, call, startedAt, info))
  }

  /** If a retry finds nothing after a lost reply, the earlier attempt is assumed to have removed it. */
  async retryRelease(
    firstError: unknown,
    call: () => Promise<boolean>,
    startedAt: number,
    options: RetryOptions,
  ): Promise<boolean> {
    let mayHaveRun = false
    const onFailure = ({ outcome }: EngineError): void => {
      mayHaveRun ||= outcome !== 'none'
    }
    const existed = await this.retry(firstError, call, startedAt, { ...options, onFailure })
    return existed || mayHaveRun
  }

  /** Rejects the calls that are waiting for a slot or a retry with `HOLDFAST_CLOSED`. */
  close(): void {
    this.#closed.abort(closedError())
    for (const { first, retries } of this.#shards.values()) {
      first.close()
      retries.close()
    }
  }
}
