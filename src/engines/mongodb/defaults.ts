/** A failover can take over 20 s with the server's default settings. */
export const MONGODB_DEFAULTS = {
  /** A held lease has at least two thirds of this left. */
  defaultTtlMs: 60_000,
  /** As long as the driver waits for a primary. */
  defaultRequestTimeoutMs: 30_000,
} as const
