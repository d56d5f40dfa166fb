// @ts-check
import { setTimeout as wait } from 'node:timers/promises'

/**
 * @template T
 * @typedef {Exclude<T, false | null | undefined | 0 | ''>} Truthy
 */

/**
 * Waits for a condition and returns its first truthy value. A condition that throws counts as not
 * met yet; its last error becomes the cause of the failure. A failed assertion is never retried.
 * @template T
 * @param {() => T | Promise<T>} condition
 * @param {{ what: string, timeoutMs?: number, everyMs?: number }} options `what` names what is
 *   awaited, so that a failure reads as a sentence: "the replica to be linked". The default
 *   timeout allows for a process that takes many seconds to start on an overloaded machine.
 * @returns {Promise<Truthy<T>>}
 */
export async function until(condition, { what, timeoutMs = 30_000, everyMs = 5 }) {
  const startedAt = performance.now()
  const deadline = startedAt + timeoutMs
  for (;;) {
    // Read first, so that the condition is checked once more after a stall.
    const isLast = performance.now() >= deadline
    let cause
    try {
      const value = await condition()
      if (value) return /** @type {Truthy<T>} */ (value)
    } catch (error) {
      if (error instanceof Error && error.name === 'AssertionError') throw error
      cause = error
    }
    if (isLast) {
      throw new Error(`timed out after ${timeoutMs} ms waiting for ${what}`, { cause })
    }
    // Frequent polls in long waits would take the CPU from what they wait for.
    await wait(Math.max(everyMs, Math.min(25, (performance.now() - startedAt) / 100)))
  }
}
