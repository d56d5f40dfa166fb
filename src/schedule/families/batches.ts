import { type Clock, sleep } from '../../core/contract/clock.ts'

/** Limits one turn of the event loop. One unusual cron expression can take tens of milliseconds. */
const BATCH = { size: 100, ms: 20 }

/** Handles each item without blocking the event loop. Rejects if the family is stopped. */
export type InBatches = <T>(items: Iterable<T>, handle: (item: T) => void) => Promise<void>

export function batchesUntil(signal: AbortSignal, clock: Clock): InBatches {
  return async (items, handle) => {
    let count = 0
    let localStartedAt = clock.now()
    for (const item of items) {
      if (++count >= BATCH.size || clock.now() > localStartedAt + BATCH.ms) {
        await sleep(clock, 0, signal)
        count = 0
        localStartedAt = clock.now()
      }
      signal.throwIfAborted()
      handle(item)
    }
  }
}
