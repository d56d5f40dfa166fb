import type { Timer } from 'holdfast'
import type { SimulatedClock } from 'holdfast/testing'
import { ProcessClock } from './process-clock.ts'

/**
 * The clock and event loop of a process that can block in the middle of synchronous code. Its time
 * then runs ahead of the world's: microtasks continue at the later time, messages leave at the
 * later time, and timers and replies wait until the world has caught up.
 */
export class BlockingClock extends ProcessClock {
  /** Called before each timer and each batch of replies. */
  onTask: () => void = () => undefined
  readonly #world: SimulatedClock
  readonly #dueTimers: (() => void)[] = []
  readonly #replies: (() => void)[] = []
  /** What is left of the current turn of the event loop. */
  #turn: (() => void)[] = []
  #blockedUntil = 0
  #isScheduled = false

  constructor(world: SimulatedClock) {
    super(world, 1)
    this.#world = world
  }

  override get aheadMs(): number {
    return Math.max(0, this.#blockedUntil - this.#world.now())
  }

  override now(): number {
    return super.now() + this.aheadMs
  }

  block(ms: number): void {
    this.#blockedUntil = this.#world.now() + this.aheadMs + ms
  }

  override setTimer(action: () => void, delayMs: number): Timer {
    let isCancelled = false
    const due = () => {
      this.#dueTimers.push(() => {
        if (!isCancelled) action()
      })
      this.#schedule()
    }
    const timer = this.#world.setTimer(due, this.aheadMs + Math.max(1, Math.ceil(delayMs)))
    return {
      cancel() {
        isCancelled = true
        timer.cancel()
      },
    }
  }

  override enter(action: () => void): void {
    this.#replies.push(action)
    this.#schedule()
  }

  #schedule(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#world.setTimer(() => this.#runTask(), Math.ceil(this.aheadMs))
  }

  /** As in Node: timers first, then all the replies that one read of a socket returns. */
  #runTask(): void {
    this.#isScheduled = false
    if (this.aheadMs > 0) return this.#schedule()
    if (this.#turn.length === 0) this.#turn = [...this.#dueTimers.splice(0), () => this.#poll()]
    this.onTask()
    this.#turn.shift()?.()
    if (this.#turn.length + this.#dueTimers.length + this.#replies.length > 0) this.#schedule()
  }

  #poll(): void {
    for (const reply of this.#replies.splice(0)) reply()
  }
}
