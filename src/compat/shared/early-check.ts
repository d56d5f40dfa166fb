import type { Timer } from '../../core/contract/clock.ts'
import type { Engine } from '../../core/contract/engine.ts'
import { isRefusedSetup } from '../../core/contract/failures.ts'
import type { RedisClient } from '../../engines/redis/index.ts'
import { systemClock } from '../../system/clock.ts'
import { isWorkers } from '../../system/workers.ts'
import { engineFor } from './client-options.ts'
import { logRefusal } from './refusals.ts'

/** It differs from the default, so the check shares no connection, or database, with the locks. */
const TIMEOUTS = { commandTimeoutMs: 2000 }

/** Only `on` is common to ioredis and node-redis. GLIDE has none of these, and is always connected. */
interface ConnectionState {
  readonly on?: unknown
  readonly status?: unknown
  readonly isReady?: boolean
  readonly isOpen?: boolean
}

export function isConnected(client: RedisClient): boolean {
  const { on, status, isReady, isOpen } = client as ConnectionState
  return on === undefined || status === 'ready' || (isReady ?? isOpen) === true
}

/**
 * Logs a refused set-up at start-up, since the first lock call may come hours later. It uses a
 * connection of its own and closes it, so it does not keep the process running.
 */
export class EarlyCheck {
  readonly #client: RedisClient
  #timer: Timer | undefined
  #engine: Engine | undefined
  /** Workers allow no I/O outside a request. */
  #isOver = isWorkers

  constructor(client: RedisClient) {
    this.#client = client
  }

  /** Call it once the client is connected. A lock call in the same tick makes it unnecessary. */
  start(): void {
    if (this.#isOver) return
    this.#timer ??= systemClock.setTimer(() => void this.#run(), 0)
  }

  /** A lock call now reports any refusal, or the client has ended. */
  stop(): void {
    if (this.#isOver) return
    this.#isOver = true
    this.#timer?.cancel()
    void this.#engine?.close()
  }

  async #run(): Promise<void> {
    // The program may call select() during a check. A new engine follows that, as its locks would.
    if (isRefusedSetup(await this.#connect())) logRefusal(await this.#connect())
  }

  /** Resolves to the error, if any. */
  async #connect(): Promise<unknown> {
    if (this.#isOver) return undefined
    try {
      this.#engine = engineFor(this.#client, TIMEOUTS)
      await this.#engine.whenConnected?.()
      return undefined
    } catch (error) {
      return error
    } finally {
      await this.#engine?.close()
      this.#engine = undefined
    }
  }
}
