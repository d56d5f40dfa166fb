import type { Clock, Timer } from 'holdfast'
import type { SimulatedClock } from 'holdfast/testing'

/**
 * The clock of one simulated process, which runs slightly fast or slow. While the process is
 * paused, its timers and messages are deferred until it resumes.
 */
export class ProcessClock implements Clock {
  readonly #world: SimulatedClock
  readonly #rate: number
  readonly #startMs: number
  readonly #timers = new Set<Timer>()
  readonly #missed: (() => void)[] = []
  #paused = false
  #dead = false

  constructor(world: SimulatedClock, rate: number) {
    this.#world = world
    this.#rate = rate
    this.#startMs = world.now()
  }

  now(): number {
    return 1e6 + (this.#world.now() - this.#startMs) * this.#rate
  }

  /** How far blocking code has taken the process ahead of the world. */
  get aheadMs(): number {
    return 0
  }

  setTimer(action: () => void, delayMs: number): Timer {
    const timer = this.#world.setTimer(() => {
      this.#timers.delete(own)
      let cancelled = false
      own.cancel = () => {
        cancelled = true
      }
      this.enter(() => {
        if (!cancelled) action()
      })
    }, Math.max(0, delayMs) / this.#rate)
    const own = {
      cancel: () => {
        this.#timers.delete(own)
        timer.cancel()
      },
    }
    this.#timers.add(own)
    return own
  }

  /** Runs an action in the process, as soon as the process is running. */
  enter(action: () => void): void {
    if (this.#dead) return
    if (this.#paused) this.#missed.push(action)
    else action()
  }

  get runs(): boolean {
    return !this.#dead && !this.#paused
  }

  /** The number of pending timers. */
  get timers(): number {
    return this.#timers.size
  }

  pause(): void {
    this.#paused = true
  }

  resume(): void {
    if (!this.#paused) return
    this.#paused = false
    for (const action of this.#missed.splice(0)) action()
  }

  /** Terminates the process. */
  kill(): void {
    this.#dead = true
    for (const timer of this.#timers) timer.cancel()
  }
}
