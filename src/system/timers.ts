import { performance } from 'node:perf_hooks'
import * as timers from 'node:timers'

/*
 * The real timers and clocks, even if the globals were replaced. Leases expire in real time under a
 * test's fake timers, and the DOM timers of jsdom or Electron have no `unref`.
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
export const nextTick: <A extends unknown[]>(action: (...args: A) => void, ...args: A) => void =
  original('nextTick', Reflect.get(process, 'nextTick'))
export const hrtime: () => [number, number] = original('hrtime', process.hrtime).bind(process)

export const monotonicMs: () => number = performance.now.bind(performance)

/** The fake of `node:test` shares the original's prototype. */
const RealDate = original('Date', Date).prototype.constructor as DateConstructor

/** Milliseconds since the Unix epoch. Not monotonic. */
export function wallClockMs(): number {
  return RealDate.now()
}

/** Unwraps a fake from `@sinonjs/fake-timers`, which keeps the original as `clock._<name>`. */
function original<T extends object>(name: string, current: T): T {
  const { clock } = current as { clock?: Readonly<Record<string, T | undefined>> }
  return clock?.[`_${name}`] ?? current
}
