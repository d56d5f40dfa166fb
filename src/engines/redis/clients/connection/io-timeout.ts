import type { Clock, Timer } from '../../../../core/contract/clock.ts'
import { startTimeout } from '../../../../core/timing/timeout.ts'
import { setImmediate } from '../../../../system/timers.ts'

/**
 * A timeout that lets pending I/O run first. After the event loop has been blocked, timers fire
 * before the replies that arrived in the meantime are read.
 */
export function startIoTimeout(clock: Clock, action: () => void, ms: number): Timer {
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
