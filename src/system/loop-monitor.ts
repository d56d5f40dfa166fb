import type { Clock, Timer } from '../core/contract/clock.ts'

/** The probe interval, and so the most that one turn of the event loop adds to a timeout. */
const PROBE_MS = 50

/** An idle process wakes up less often, at the price of a coarser measurement. */
const IDLE_PROBE_MS = 500
const IDLE_AFTER_MS = 1000

/** A probe that is no later than this shows ordinary scheduling jitter. */
const JITTER_MS = 20

/**
 * Adds `blockedMs` to a clock by measuring how late a probe timer fires. The probe runs only while
 * another timer is pending, so nothing is left behind after `close()`.
 */
export function withLoopMonitor(clock: Clock): Clock {
  let blockedMs = 0
  let pending = 0
  let probe: Timer | undefined
  let dueAt = Number.POSITIVE_INFINITY
  let readAt = Number.NEGATIVE_INFINITY
  let isIdle = false

  const measure = (now: number): void => {
    if (now - dueAt <= JITTER_MS) return
    blockedMs += now - dueAt
    dueAt = now
  }

  const restartProbe = (): void => {
    const now = clock.now()
    measure(now)
    probe?.cancel()
    isIdle = pending > 0 && now - readAt > IDLE_AFTER_MS
    const delayMs = isIdle ? IDLE_PROBE_MS : PROBE_MS
    dueAt = pending > 0 ? now + delayMs : Number.POSITIVE_INFINITY
    probe = pending > 0 ? clock.setTimer(restartProbe, delayMs) : undefined
  }

  return {
    now: () => clock.now(),
    blockedMs(now) {
      readAt = now
      if (isIdle) restartProbe()
      else measure(now)
      return blockedMs
    },
    setTimer(action, delayMs, awaited) {
      let isPending = true
      const end = (): void => {
        if (isPending && --pending === 0) restartProbe()
        isPending = false
      }
      const fire = (): void => {
        try {
          action()
        } finally {
          end()
        }
      }
      if (++pending === 1) restartProbe()
      const timer = clock.setTimer(fire, delayMs, awaited)
      return {
        cancel() {
          timer.cancel()
          end()
        },
      }
    },
  }
}
