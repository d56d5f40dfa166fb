import type { QueueEntry } from '../../core/contract/engine.ts'

/**
 * A healthy server can take this long if it is distant or saving its data. A timeout may close the
 * connection and fail every request on it, so one very short lease must not set the limit.
 */
const MIN_TIMEOUT_MS = 250

/**
 * Above 1/2, because a reply that slow still keeps the lease alive. Below 2/3, so that a retry has
 * time to succeed before the lease expires.
 */
const TTL_SHARE = 0.55

/**
 * How long `Engine.renew` should wait for the server's reply: 55% of the shortest `ttlMs` or
 * `waitTtlMs` among the entries, and at least 250 ms. Cap it with the engine's usual request
 * timeout; for an empty batch it is `Infinity`.
 *
 * @example
 * ```ts
 * const timeoutMs = Math.min(commandTimeoutMs, renewalTimeoutMs(entries))
 * ```
 */
export function renewalTimeoutMs(entries: readonly QueueEntry[]): number {
  let minTtlMs = Number.POSITIVE_INFINITY
  for (const { ttlMs, waitTtlMs } of entries) minTtlMs = Math.min(minTtlMs, ttlMs, waitTtlMs)
  return Math.max(MIN_TIMEOUT_MS, minTtlMs * TTL_SHARE)
}
