import type { Timer } from '../../../core/contract/clock.ts'
import { MAX_MS } from '../../../core/options/options.ts'
import { responsiveNow, startTimeout } from '../../../core/timing/timeout.ts'
import { systemClock } from '../../../system/clock.ts'
import { clearTimeout, setTimeout } from '../../../system/timers.ts'

/** How far one monitoring timer reaches beyond the statement that started it. */
const MONITOR_MARGIN_MS = 100

/** The timeouts of a call and of its connection race, so both fail with this error. */
export class NoReplyError extends Error {
  constructor(timeoutMs: number) {
    super(
      `there was no reply within ${Math.ceil(timeoutMs)} ms (see commandTimeoutMs); the server ` +
        'may be slow, unreachable, behind a busy pooler or waiting for a synchronous standby',
    )
  }
}

let monitor: Timer | undefined
let monitoredUntil = Number.NEGATIVE_INFINITY

/**
 * `startTimeout` at the cost of one native timer, since nearly every statement cancels its timeout.
 * `startedAt` is a time of `responsiveNow`.
 */
export function statementTimeout(action: () => void, ms: number, startedAt: number): Timer {
  const endsAt = startedAt + ms
  if (endsAt > monitoredUntil) {
    // The clock measures blocked time only while one of its own timers is pending.
    const replaced = monitor
    monitor = startTimeout(systemClock, () => undefined, ms + MONITOR_MARGIN_MS)
    monitoredUntil = endsAt + MONITOR_MARGIN_MS
    replaced?.cancel()
  }
  let remainder: Timer | undefined
  const timer = setTimeout(
    () => {
      remainder = startTimeout(systemClock, action, endsAt - responsiveNow(systemClock), true)
    },
    Math.min(ms, MAX_MS),
  )
  return {
    cancel() {
      clearTimeout(timer)
      remainder?.cancel()
    },
  }
}
