import { setImmediate, setTimeout } from '../system/timers.ts'

/**
 * Resolves after `ms` and one poll for I/O. If work has blocked the event loop, the signals and
 * data that arrived in time would otherwise follow the timer.
 */
export function delay(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(() => setImmediate(resolve), ms))
}
