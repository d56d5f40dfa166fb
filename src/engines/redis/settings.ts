import type { Clock } from '../../core/contract/clock.ts'

/** How the engine is set up, every gap filled. */
export interface RedisSettings {
  readonly clock: Clock
  /** In front of every lock name. */
  readonly prefix: string
  /** How long one command may take. */
  readonly commandTimeoutMs: number
  /** How long the last fence of a lock is kept after its last use. */
  readonly fenceTtlMs: number
  /** Whether nobody is granted a lock until leases that the server may have lost are over. */
  readonly waitsAfterFailover: boolean
  /** How long leases mostly live; 0 where that is not known before the first is asked for. */
  readonly usualLifeMs: number
  /** Channel on which this process hears of its grants. */
  readonly channel: string
}
