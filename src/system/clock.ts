import { uptime } from 'node:os'
import type { Clock, Timer } from '../core/contract/clock.ts'
import { withLoopMonitor } from './loop-monitor.ts'
import { type SuspendSources, Suspends } from './suspends.ts'
import { clearTimeout, monotonicMs, setTimeout, wallClockMs } from './timers.ts'

/** The clocks of a machine, each in milliseconds from a zero of its own. */
export interface ClockSources {
  /** Never set, never goes back; may stand still while the machine is suspended. */
  readonly monotonic: () => number
  /** The calendar: anybody may set it. */
  readonly wall: () => number
}

type Timers = Pick<typeof globalThis, 'setTimeout' | 'clearTimeout'>

/** The largest delay that setTimeout takes; it fires a longer one at once. */
const TIMEOUT_MAX_MS = 2_147_483_647

/** How far wall and monotonic clock may drift apart before it counts. */
const SUSPICIOUS_MS = 50

/**
 * A clock that counts the time a machine was suspended.
 *
 * The monotonic clock stands still in a suspend; so does every other clock of a machine that a
 * hypervisor paused, but for the wall clock, which is corrected afterwards. A wall clock that jumps
 * ahead therefore counts as time that went by. That is wrong where somebody only set it, and then a
 * lease is given up early, which harms nobody. One that is set back changes nothing.
 */
export function createClock(
  { monotonic, wall }: ClockSources,
  timers: Timers = { setTimeout, clearTimeout },
): Clock {
  let suspendedMs = 0
  /** How far the wall clock is ahead of the monotonic clock. */
  let leadMs = wall() - monotonic()

  const now = () => {
    const monotonicMs = monotonic()
    const jumpMs = wall() - monotonicMs - leadMs
    if (jumpMs > SUSPICIOUS_MS || jumpMs < -SUSPICIOUS_MS) {
      leadMs += jumpMs
      suspendedMs += Math.max(0, jumpMs)
    }
    return monotonicMs + suspendedMs
  }

  return {
    now,
    setTimer: (action, delayMs, awaited = false) =>
      startTimer(now, timers, action, { delayMs, awaited }),
  }
}

/** The clock of this machine. */
export const systemClock: Clock = withLoopMonitor(
  createClock({ monotonic: monotonicMs, wall: wallClockMs }),
)

/**
 * What a calendar would show that nobody can set, from a zero of its own: it jumps only when the
 * machine was suspended.
 */
export function steadyCalendar(sources: SuspendSources): () => number {
  const suspends = new Suspends(sources)
  let suspendedUs = 0
  return () => {
    suspendedUs = suspends.suspendedUs(suspendedUs)
    return (sources.monotonicUs() + suspendedUs) / 1000
  }
}

/**
 * The clock of those whose locks are on this machine too, in a file. A hypervisor that pauses the
 * machine pauses the locks as well, so that only suspends count: a calendar that the time service
 * sets ahead after the boot would end leases that everybody else respects.
 */
export const machineClock: Clock = withLoopMonitor(
  createClock({
    monotonic: monotonicMs,
    wall: steadyCalendar({
      monotonicUs: () => monotonicMs() * 1000,
      uptimeUs: () => uptime() * 1_000_000,
      wallMs: wallClockMs,
    }),
  }),
)

/**
 * A clock whose time stands still while a timer is late. Where the event loop was blocked, nobody
 * could renew a lease: to count that time would let a second caller in beside one who works.
 */
export function patientClock(clock: Clock): Clock {
  const pending = new Set<{ readonly dueMs: number }>()
  let missedMs = 0
  let lastMs = clock.now()

  const now = () => {
    let nowMs = clock.now() - missedMs
    // Timers are searched only after a pause. Who asks again and again sees time go by.
    if (nowMs - lastMs > SUSPICIOUS_MS) {
      let dueMs = Number.POSITIVE_INFINITY
      for (const timer of pending) dueMs = Math.min(dueMs, timer.dueMs)
      const lateMs = nowMs - Math.max(dueMs, lastMs)
      if (lateMs > SUSPICIOUS_MS) {
        missedMs += lateMs
        nowMs -= lateMs
      }
    }
    lastMs = nowMs
    return nowMs
  }

  return {
    now,
    setTimer(action, delayMs, awaited) {
      const own = { dueMs: now() + (delayMs > 0 ? delayMs : 0) }
      const arm = () => clock.setTimer(onTimer, own.dueMs - now(), awaited)
      const onTimer = () => {
        if (now() < own.dueMs) {
          timer = arm()
          return
        }
        pending.delete(own)
        action()
      }
      pending.add(own)
      let timer = arm()
      return {
        cancel() {
          pending.delete(own)
          timer.cancel()
        },
      }
    },
  }
}

const programTimers: Timers = {
  setTimeout: ((action: () => void, ms: number) =>
    globalThis.setTimeout(action, ms)) as typeof globalThis.setTimeout,
  clearTimeout: (timeout) => globalThis.clearTimeout(timeout),
}

/**
 * The clock that the program itself sees, which a test may have put in place of the machine's.
 * Engines in memory go by it, also as nodes of a quorum, which goes by the clock of the system.
 */
export const programClock: Clock = createClock(
  { monotonic: () => globalThis.performance.now(), wall: () => Date.now() },
  programTimers,
)

/**
 * The same for locks in which nobody but the program has a part. Of the calendar counts only what a
 * test makes of it. A holder cannot renew in a suspend, nor in the moment in which somebody sets
 * the machine's calendar: if that were time gone by, a second caller would be let in beside it.
 */
export const ownClock: Clock = patientClock(
  createClock(
    {
      monotonic: () => globalThis.performance.now(),
      wall: () => monotonicMs() + Date.now() - wallClockMs(),
    },
    programTimers,
  ),
)

/**
 * Fences begin at the calendar's microseconds and must stay whole numbers for ever after, so a
 * clock that is further ahead than this is not believed.
 */
export const LAST_WALL_MICROS: number = Date.UTC(2200, 0) * 1000

/** Microseconds since 1970 by the wall clock, for fences. */
export function wallMicros(): number {
  return Math.floor(Math.min(wallClockMs() * 1000, LAST_WALL_MICROS))
}

/**
 * How long a timer sleeps before it reads the clock again, and as a share of what is left. Timers
 * stand still while the machine is suspended: without a look in between, a lease that ended in that
 * time would be told of its end, and others be renewed, as late as the machine had slept.
 */
const NAP_MS = 1000
const NAP_SHARE = 0.01

function startTimer(
  now: () => number,
  timers: Timers,
  action: () => void,
  { delayMs, awaited }: { delayMs: number; awaited: boolean },
): Timer {
  const dueMs = now() + (delayMs > 0 ? delayMs : 0)
  const arm = () => {
    const leftMs = Math.ceil(Math.max(0, dueMs - now()))
    const napMs = Math.max(NAP_MS, Math.ceil(leftMs * NAP_SHARE))
    const timeout = timers.setTimeout(onTimeout, Math.min(leftMs, napMs, TIMEOUT_MAX_MS))
    // A page's timer is a number.
    if (!awaited) (timeout as Partial<NodeJS.Timeout>).unref?.()
    return timeout
  }
  const onTimeout = () => {
    // The event loop counts whole milliseconds and may be early by a part of one.
    if (now() < dueMs) timeout = arm()
    else action()
  }
  let timeout = arm()
  return { cancel: () => timers.clearTimeout(timeout) }
}
