import type { Runtime } from '../../core/runtime/runtime.ts'
import { takeRandom } from '../loop/pacer.ts'

/** The rows whose work is due at one time, or those that have found their mutex unavailable. */
type Group = number | 'contended'

/** The `concurrency` of one `scheduleEach`. Groups take turns as they arrive, and their rows at random. */
export class Slots {
  readonly #runtime: Runtime
  readonly #waiting = new Map<Group, (() => void)[]>()
  readonly #mayStart: () => boolean
  #free: number
  /** `fullMs` at the latest change of `#free`, and the time of that change. */
  #full = { ms: 0, localAt: 0 }
  /** `fullMs` when the queue was last empty. */
  #fullMsWhenIdle = 0

  /** No slot is granted while `mayStart` returns `false`. Call `grant` when that has changed. */
  constructor(runtime: Runtime, count: number, mayStart: () => boolean) {
    this.#runtime = runtime
    this.#free = count
    this.#mayStart = mayStart
  }

  /** The total time for which no slot has been free. More slots would shorten no other wait. */
  get fullMs(): number {
    return this.#full.ms + (this.#free === 0 ? this.#runtime.clock.now() - this.#full.localAt : 0)
  }

  /** For how long no slot has been free since the queue was last empty. */
  get busyMs(): number {
    return this.#waiting.size > 0 ? this.fullMs - this.#fullMsWhenIdle : 0
  }

  /** Calls `grant` when a slot is free. The caller must then release it. */
  request(key: Group, grant: () => void): void {
    if (this.#waiting.size === 0) this.#fullMsWhenIdle = this.fullMs
    const group = this.#waiting.get(key) ?? []
    this.#waiting.set(key, group)
    group.push(grant)
    this.#grantSoon()
  }

  release(): void {
    this.#addFree(1)
    this.#grantSoon()
  }

  /** Grants the free slots to the work that is waiting. */
  grant(): void {
    if (this.#waiting.size === 0 || !this.#mayStart()) return
    for (const [key, group] of this.#waiting) {
      while (this.#free > 0 && group.length > 0) {
        this.#addFree(-1)
        takeRandom(group, this.#runtime.random)()
      }
      if (group.length > 0) return
      this.#waiting.delete(key)
    }
  }

  /** The delay lets the choice include the other rows that the same list has woken. */
  #grantSoon(): void {
    if (this.#free > 0) void Promise.resolve().then(() => this.grant())
  }

  #addFree(count: number): void {
    this.#full = { ms: this.fullMs, localAt: this.#runtime.clock.now() }
    this.#free += count
  }
}
