import { performance } from 'node:perf_hooks'
import * as timers from 'node:timers'

/*
 * The timers and clocks of the process, whatever stands in their place. Fake timers of a test stop
 * the program's own, while locks live on by real time; and a page's timers, as in jsdom or Electron,
 * are numbers, which keep a process alive.
 */

export const clearInterval: typeof timers.clearInterval = original(
  'clearInterval',
  timers.clearInterval,
)
export const clearTimeout: typeof timers.clearTimeout = original(
  'clearTimeout',
  timers.clearTimeout,
)
export const setImmediate: typeof timers.setImmediate = original(
  'setImmediate',
  timers.setImmediate,
)
export const setInterval: typeof timers.setInterval = original('setInterval', timers.setInterval)
export const setTimeout: typeof timers.setTimeout = original('setTimeout', timers.setTimeout)
export const queueMicrotask: typeof globalThis.queueMicrotask = original(
  'queueMicrotask',
  globalThis.queueMicrotask,
)
export const nextTick: (action: () => void) => void = original(
  'nextTick',
  Reflect.get(process, 'nextTick'),
)
export const hrtime: () => [number, number] = original('hrtime', process.hrtime).bind(process)

/** Milliseconds of this process's monotonic clock. */
export const monotonicMs: () => number = performance.now.bind(performance)

const Calendar = original('Date', Date)

/** Milliseconds since 1970 by the calendar clock, which anybody may set. */
export function wallClockMs(): number {
  return Calendar.now()
}

/** What was there before fake timers came, which keep it with their clock. */
function original<T extends object>(name: string, found: T): T {
  const { clock } = found as { clock?: Readonly<Record<string, T | undefined>> }
  return clock?.[`_${name}`] ?? found
}
