import type { Clock } from '../../core/contract/clock.ts'

/** The engine's options, validated and with defaults applied. */
export interface RedisSettings {
  readonly clock: Clock
  readonly prefix: string
  readonly commandTimeoutMs: number
  readonly fenceTtlMs: number
  /** `afterFailover: 'wait'`. */
  readonly waitsAfterFailover: boolean
  /** The lease TTL that handshakes announce in advance, or 0 if unknown. */
  readonly defaultTtlMs: number
  /** The Pub/Sub channel for this engine's notifications. */
  readonly channel: string
}
