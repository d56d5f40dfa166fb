import { setImmediate } from 'node:timers/promises'
import type { Clock, Random, Timer } from '../../core/contract/clock.ts'

interface PendingTimer {
  readonly dueMs: number
  /** Timers with the same due time fire in the order in which they were set. */
  readonly serial: number
  readonly action: () => void
}

/** More timers than this at one instant indicate an endless loop. */
const MAX_TIMERS_PER_INSTANT = 10_000

/**
 * A clock that moves only when `advance` is called.
 *
 * @example
 * ```ts
 * const clock = new SimulatedClock()
 * const holdfast = createHoldfast({ engine: memory({ clock }), clock })
 * const lease = await holdfast.mutex('report').acquire({ ttlMs: 1000, renew: false })
 * await clock.advance(1000) // lease.held is now false
 * ```
 */
export class SimulatedClock implements Clock {
  #nowMs: number
  #serial = 0
  /** Sorted by due time and serial number, with the next timer last. */
  readonly #timers: PendingTimer[] = []

  constructor(startMs = 0) {
    this.#nowMs = startMs
  }

  now(): number {
    return this.#nowMs
  }

  setTimer(action: () => void, delayMs: number): Timer {
    const timer = {
      dueMs: this.#nowMs + (delayMs > 0 ? delayMs : 0),
      serial: this.#serial++,
      action,
    }
    this.#timers.splice(this.#countAfter(timer), 0, timer)
    return {
      cancel: () => {
        const index = this.#countAfter(timer)
        if (this.#timers[index] === timer) this.#timers.splice(index, 1)
      },
    }
  }

  /** The number of pending timers. */
  get timers(): number {
    return this.#timers.length
  }

  /** When the next timer fires, `Infinity` when none is set. */
  get nextMs(): number {
    return this.#timers.at(-1)?.dueMs ?? Number.POSITIVE_INFINITY
  }

  /** Advances the clock. Fires due timers in order, and drains the microtask queue after each. */
  async advance(ms: number): Promise<void> {
    const untilMs = this.#nowMs + ms
    let firedAtInstant = 0
    await settled()
    for (let next = this.#timers.at(-1); next !== undefined; next = this.#timers.at(-1)) {
      if (next.dueMs > untilMs) break
      firedAtInstant = next.dueMs > this.#nowMs ? 0 : firedAtInstant + 1
      if (firedAtInstant > MAX_TIMERS_PER_INSTANT)
        throw new Error('Timers keep scheduling each other in an infinite loop.')
      this.#timers.pop()
      this.#nowMs = Math.max(this.#nowMs, next.dueMs)
      next.action()
      await settled()
    }
    // An overlapping call may already have advanced further.
    this.#nowMs = Math.max(this.#nowMs, untilMs)
  }

  /** The number of timers that fire after this one, which is also its index. */
  #countAfter(timer: PendingTimer): number {
    let low = 0
    let high = this.#timers.length
    while (low < high) {
      const middle = (low + high) >>> 1
      const other = this.#timers[middle] as PendingTimer
      const after =
        other.dueMs > timer.dueMs || (other.dueMs === timer.dueMs && other.serial > timer.serial)
      if (after) low = middle + 1
      else high = middle
    }
    return low
  }
}

/** Resolves after all pending promise callbacks have run. */
export function settled(): Promise<void> {
  return setImmediate()
}

/**
 * Deterministic randomness for tests. Its identities are predictable: never use it in production.
 */
export function seededRandom(seed: number): Random {
  let state = seed >>> 0
  /** The next 32 bits of Mulberry32. */
  const next = () => {
    state = (state + 0x6d2b79f5) >>> 0
    let mixed = Math.imul(state ^ (state >>> 15), state | 1)
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61)
    return (mixed ^ (mixed >>> 14)) >>> 0
  }
  const word = () => next().toString(16).padStart(8, '0')
  return {
    identity: () => word() + word() + word() + word(),
    fraction: () => next() / 2 ** 32,
  }
}
