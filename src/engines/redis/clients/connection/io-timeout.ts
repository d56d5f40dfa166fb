import type { Clock, Timer } from '../../../../core/contract/clock.ts'
import { startTimeout } from '../../../../core/timing/timeout.ts'
import { setImmediate } from '../../../../system/timers.ts'

/**
 * A timer for a time limit on an answer. After a stall of the event loop a timer fires before the
 * answers that came meanwhile were read, so the action waits until they were.
 */
export function limit(clock: Clock, action: () => void, ms: number): Timer {
  let cancelled = false
  const timer = startTimeout(
    clock,
    () => {
      setImmediate(() => {
        if (!cancelled) action()
      })
    },
    ms,
  )
  return {
    cancel() {
      cancelled = true
      timer.cancel()
    },
  }
}
