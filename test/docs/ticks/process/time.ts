/**
 * Replaces the time of a recipe's process. It passes as fast as the process can follow, but only
 * while a timer keeps the process alive, so a program exits when it would in real time.
 */
import { SimulatedClock } from 'holdfast/testing'
import { sleep } from '../../../../src/core/contract/clock.ts'

const clock = new SimulatedClock()
const referenced = new Set<Timeout>()
let originMs = Date.UTC(2027, 0, 4)
let isPassing = false

const now = (): number => originMs + Math.floor(clock.now())

async function passTime(): Promise<void> {
  if (isPassing) return
  isPassing = true
  // Lets the caller unreference its timer.
  await clock.advance(0)
  while (referenced.size > 0) await clock.advance(clock.nextMs - clock.now())
  isPassing = false
}

class Timeout {
  readonly cancel: () => void
  #isPending = true

  constructor(action: () => void, delayMs: number) {
    const timer = clock.setTimer(() => (this.cancel(), action()), Math.max(1, delayMs))
    this.cancel = () => {
      this.#isPending = false
      this.unref()
      timer.cancel()
    }
    this.ref()
  }

  ref(): this {
    if (this.#isPending) referenced.add(this)
    void passTime()
    return this
  }

  unref(): this {
    referenced.delete(this)
    return this
  }
}

Object.assign(globalThis, {
  setTimeout: (action: (...args: unknown[]) => void, delayMs = 0, ...args: unknown[]) =>
    new Timeout(() => action(...args), delayMs),
  clearTimeout: (timeout?: Timeout) => timeout?.cancel(),
  performance: { now: () => clock.now() },
  Date: new Proxy(Date, {
    construct: (Real, args) => Reflect.construct(Real, args.length > 0 ? args : [now()]),
    get: (Real, key) => (key === 'now' ? now : Reflect.get(Real, key)),
  }),
})

/** Sets the date forward, which is cheaper than passing a month of timers. */
export function skipTo(timeMs: number): void {
  originMs += Math.max(0, timeMs - now())
}

/** Stands in for the function of `node:timers/promises`. */
export async function setTimeout<T>(ms: number, value?: T, options?: { signal?: AbortSignal }) {
  const timers = { now, setTimer: (wake: () => void) => new Timeout(wake, ms) }
  await sleep(timers, ms, options?.signal)
  return value
}
