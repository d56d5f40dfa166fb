import type { Runtime } from '../core/runtime/runtime.ts'
import { takeRandom } from './pacer.ts'

/** The `concurrency` of one `scheduleEach`. Ticks take turns as they arrive, and their rows at random. */
export class Slots {
  readonly #runtime: Runtime
  readonly #waiting = new Map<number, (() => void)[]>()
  #free: number
  #waitingSince = 0

  constructor(runtime: Runtime, count: number) {
    this.#runtime = runtime
    this.#free = count
  }

  /** For how long work has been waiting without a break. */
  get busyMs(): number {
    return this.#waiting.size > 0 ? this.#runtime.clock.now() - this.#waitingSince : 0
  }

  /** Calls `grant` when a slot is free. The caller must then release it. */
  request(dueAt: number, grant: () => void): void {
    if (this.#waiting.size === 0) this.#waitingSince = this.#runtime.clock.now()
    const group = this.#waiting.get(dueAt) ?? []
    this.#waiting.set(dueAt, group)
    group.push(grant)
    this.#grantSoon()
  }

  release(): void {
    this.#free += 1
    this.#grantSoon()
  }

  /** The delay lets the choice include the other rows that the same list has woken. */
  #grantSoon(): void {
    if (this.#free > 0) void Promise.resolve().then(() => this.#grant())
  }

  #grant(): void {
    for (const [dueAt, group] of this.#waiting) {
      while (this.#free > 0 && group.length > 0) {
        this.#free -= 1
        takeRandom(group, this.#runtime.random)()
      }
      if (group.length > 0) return
      this.#waiting.delete(dueAt)
    }
  }
}
