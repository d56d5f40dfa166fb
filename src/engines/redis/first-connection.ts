import { sleep } from '../../core/contract/clock.ts'
import { EngineError } from '../../core/contract/errors.ts'
import { responsiveNow } from '../../core/timing/timeout.ts'
import { DEFAULT_CONNECT_TIMEOUT_MS, type RedisSettings } from './options.ts'

const POLL_MS = 100

/**
 * Without `connectTimeoutMs`, a first attempt that times out gets a second one, because the server
 * may be waking up. A longer default would also slow down every failover.
 */
export async function waitForServer(
  ping: (timeoutMs: number) => Promise<void>,
  { clock, connectTimeoutMs }: RedisSettings,
): Promise<void> {
  if (connectTimeoutMs !== undefined) return await ping(connectTimeoutMs)
  const deadline = responsiveNow(clock) + 2 * DEFAULT_CONNECT_TIMEOUT_MS
  for (;;) {
    try {
      return await ping(DEFAULT_CONNECT_TIMEOUT_MS)
    } catch (error) {
      const isTimeout = error instanceof EngineError && /no connection within/.test(error.message)
      if (!isTimeout || responsiveNow(clock) >= deadline) throw error
    }
    // After a failed attempt, commands fail immediately until the transport has reconnected.
    await sleep(clock, POLL_MS)
  }
}
