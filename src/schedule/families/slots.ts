import type { Runtime } from '../../core/runtime/runtime.ts'
import { Heap, HeapNode } from '../../core/util/heap.ts'
import { takeRandom } from '../loop/pacer.ts'

/** The `concurrency` of one `scheduleEach`. The oldest work goes first, and equally old work at random. */
export class Slots {
  readonly #runtime: Runtime
  /** The waiting work, by the time since which it has been due. */
  readonly #waiting = new Map<number, (() => void)[]>()
  /** The keys of `#waiting`. */
  readonly #dueTimes = new Heap<number>()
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
  request(dueAt: number, grant: () => void): void {
    if (this.#waiting.size === 0) this.#fullMsWhenIdle = this.fullMs
    const group = this.#waiting.get(dueAt) ?? []
    if (group.length === 0) this.#dueTimes.set(new HeapNode(dueAt, 0), dueAt)
    this.#waiting.set(dueAt, group)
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
    while (this.#free > 0 && this.#waiting.size > 0) {
      const group = this.#waiting.get(this.#dueTimes.minKey) as (() => void)[]
      const grant = takeRandom(group, this.#runtime.random)
      if (group.length === 0) this.#waiting.delete(this.#dueTimes.pop())
      this.#addFree(-1)
      grant()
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
