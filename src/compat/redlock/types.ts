import type { RedisClient } from '../../engines/redis/index.ts'

/** Acquisition settings. Each call can override them. */
export interface Settings {
  /** Clock drift allowance, as a fraction of the duration: at least 1% + 2 ms. Default: 0.01. */
  readonly driftFactor: number
  /** Retries, or -1 for no limit. The timeout is `retryCount * retryDelay`. Default: 10. */
  readonly retryCount: number
  /** Milliseconds per retry. Default: 200. */
  readonly retryDelay: number
  /** Has no effect, because waiters are queued and notified. */
  readonly retryJitter: number
  /** `using` needs a duration of at least 100 ms more than this. Default: 500. */
  readonly automaticExtensionThreshold: number
}

/** One client's vote on an operation. */
export type ClientExecutionResult =
  | { client: RedisClient; vote: 'for'; value: number }
  | { client: RedisClient; vote: 'against'; error: Error }

/** All votes on an operation. */
export interface ExecutionStats {
  readonly membershipSize: number
  readonly quorumSize: number
  /** The client, if there is only one. A quorum does not report who voted for a success. */
  readonly votesFor: Set<RedisClient>
  readonly votesAgainst: Map<RedisClient, Error>
}

/** The result of a successful operation. */
export interface ExecutionResult {
  readonly attempts: readonly Promise<ExecutionStats>[]
}

/** The signal that `using` passes to its routine. */
export type RedlockAbortSignal = AbortSignal & { error?: Error }
