import type { Clock, Timer } from '../contract/clock.ts'

/** Enough for the event loop to poll its sockets once. */
const POLL_MS = 2

/** Errors blame a blocked event loop if it consumed this share of the TTL or timeout. */
export const SIGNIFICANT_BLOCK_SHARE = 0.25

/** Total time for which the event loop has been blocked; 0 if the clock does not measure it. */
export function blockedTotal(clock: Clock, now: number = clock.now()): number {
  return clock.blockedMs?.(now) ?? 0
}

/** Time blocked since `blockedTotal` was `before`, or 0 if too little to explain the failure. */
export function significantBlockMs(clock: Clock, before: number, limitMs: number): number {
  const blockedMs = blockedTotal(clock) - before
  return blockedMs >= limitMs * SIGNIFICANT_BLOCK_SHARE ? blockedMs : 0
}

/** A time that stops while the event loop is blocked. Use it for timeouts, never for leases. */
export function responsiveNow(clock: Clock, now: number = clock.now()): number {
  return now - blockedTotal(clock, now)
}

/** A timer for a reply. It counts only the time in which this process could have read one. */
export function startTimeout(clock: Clock, action: () => void, ms: number, awaited = false): Timer {
  const startedAt = clock.now()
  const blockedBefore = blockedTotal(clock, startedAt)
  const check = (): void => {
    const now = clock.now()
    const blockedMs = blockedTotal(clock, now) - blockedBefore
    if (blockedMs === 0) return action()
    const remainingMs = startedAt + ms + blockedMs - now
    // Timers run before I/O, so a reply that arrived during the block may still be unread.
    timer = clock.setTimer(
      remainingMs > 0 ? check : action,
      Math.max(remainingMs, POLL_MS),
      awaited,
    )
  }
  let timer = clock.setTimer(check, ms, awaited)
  return { cancel: () => timer.cancel() }
}

/** Resolves when `promise` settles or the timeout passes, whichever comes first. */
export function waitAtMost(clock: Clock, promise: Promise<unknown>, ms: number): Promise<void> {
  return new Promise((resolve) => {
    const timer = startTimeout(clock, resolve, ms, true)
    const done = (): void => {
      timer.cancel()
      resolve()
    }
    promise.then(done, done)
  })
}
