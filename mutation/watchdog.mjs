/**
 * Ends a test that a mutant has made hang. That counts as a detection, so the limits are not in
 * wall-clock time, which a busy machine would exceed without any mutant.
 */
import { syncBuiltinESMExports } from 'node:module'
import timers from 'node:timers/promises'

/**
 * @typedef {object} Effort
 * @property {number} steps how often the mutated files have asked for the active mutant
 * @property {number} turns how often the simulated clock has yielded to the event loop
 */

/** A test is in a loop if it needs this many times its usual effort, plus a minimum. */
const LOOP_FACTOR = 100
const MIN_LOOP = 10_000

const CHECK_MS = 100
/** The tests run on a simulated clock, so their event loop is hardly ever idle. */
const MAX_IDLE_MS = 1000

export const HANG = 'The test hangs'

const { setImmediate } = timers
const idleMs = () => performance.eventLoopUtilization().idle

export class Watchdog {
  /** @type {Effort} Of the latest test. */
  effort = { steps: 0, turns: 0 }
  /** @type {Effort | undefined} */
  #usual
  #isLooping = false
  #onLoop = () => {}

  constructor() {
    // A loop that advances the simulated clock ends here, by never being resumed.
    timers.setImmediate = (...args) =>
      this.count('turns') ? setImmediate(...args) : new Promise(() => {})
    syncBuiltinESMExports()
  }

  /**
   * Returns whether the test may continue.
   * @param {keyof Effort} kind
   */
  count(kind) {
    const count = ++this.effort[kind]
    if (this.#usual !== undefined && count > MIN_LOOP + LOOP_FACTOR * this.#usual[kind]) {
      this.#isLooping = true
      this.#onLoop()
    }
    return !this.#isLooping
  }

  /**
   * @param {() => unknown} test
   * @param {Effort | undefined} usual its effort without a mutant, if that is known
   */
  async run(test, usual) {
    const { promise: hang, reject } = Promise.withResolvers()
    this.effort = { steps: 0, turns: 0 }
    this.#usual = usual
    this.#onLoop = () => reject(new Error(`${HANG} in a loop.`))
    let lastIdleMs = idleMs()
    let waitedMs = 0
    const timer = setInterval(() => {
      // A process that is not scheduled when its timer is due also counts as idle.
      waitedMs += Math.min(CHECK_MS, idleMs() - lastIdleMs)
      lastIdleMs = idleMs()
      if (waitedMs > MAX_IDLE_MS) reject(new Error(`${HANG} while it is idle.`))
    }, CHECK_MS)
    try {
      await Promise.race([hang, new Promise((resolve) => resolve(test()))])
    } finally {
      clearInterval(timer)
      // The loop needs one more turn to stop.
      if (this.#isLooping) await setImmediate()
      this.#isLooping = false
      this.#usual = undefined
    }
  }
}
