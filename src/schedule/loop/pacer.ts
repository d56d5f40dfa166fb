import type { Random, Timer } from '../../core/contract/clock.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { ControlsWatcher } from '../claiming/controls-watcher.ts'

const STEPS_PER_TURN = 16

/** With far fewer, each read of the controls would be shared by too few claims. */
const MAX_STEPS = 96

/** A distant server needs more steps in progress for the same rate. */
const STEPS_PER_LATENCY_MS = 4

/** The shortest latency rises by 1 ms in this time, in case the server has moved. */
const LATENCY_DECAY_MS = 3000

/** Steps that hang, as on an unreachable shard, must not hold up the other jobs for longer. */
const STALL_MS = 1000

type Admit = (end: () => void) => void

/** In a random order, replicas claim different jobs instead of racing for the same one. */
export function takeRandom<T>(items: T[], random: Random): T {
  return items.splice(Math.floor(random.fraction() * items.length), 1)[0] as T
}

/** Limits the steps in progress and per turn of the event loop, as schedules often share a tick. */
export class Pacer {
  readonly #runtime: Runtime
  readonly #controls: ControlsWatcher
  readonly #urgent: Admit[] = []
  readonly #others: Admit[] = []
  readonly #steps = new Set<() => void>()
  #latency: { readonly ms: number; readonly at: number } | undefined
  #turn: Timer | undefined
  #stall: Timer | undefined

  constructor(runtime: Runtime, controls: ControlsWatcher) {
    this.#runtime = runtime
    this.#controls = controls
  }

  /** Resolves in a later turn, to an idempotent function that makes room for another step. */
  turn(isUrgent: boolean): Promise<() => void> {
    return new Promise((resolve) => {
      const queue = isUrgent ? this.#urgent : this.#others
      queue.push(resolve)
      this.#schedule()
    })
  }

  /** Notes a read that has just ended. Only the shortest counts, because load lengthens the others. */
  measure(sentAt: number): void {
    const now = this.#runtime.clock.now()
    const { ms = Number.POSITIVE_INFINITY, at = now } = this.#latency ?? {}
    this.#latency = { ms: Math.min(now - sentAt, ms + (now - at) / LATENCY_DECAY_MS), at: now }
  }

  /** A large record of controls has to be shared by at least as many claims as it has entries. */
  get #room(): number {
    const distance = Math.floor(STEPS_PER_LATENCY_MS * (this.#latency?.ms ?? 0))
    return MAX_STEPS + distance + 2 * this.#controls.entries - this.#steps.size
  }

  #schedule(): void {
    if (this.#turn !== undefined || this.#urgent.length + this.#others.length === 0) return
    const { clock } = this.#runtime
    const ignoreStalled = (): void => {
      this.#steps.clear()
      this.#admit()
    }
    if (this.#room > 0) this.#turn = clock.setTimer(() => this.#admit(), 0, true)
    else this.#stall ??= clock.setTimer(ignoreStalled, STALL_MS)
  }

  #admit(): void {
    this.#turn?.cancel()
    this.#stall?.cancel()
    this.#turn = this.#stall = undefined
    const waiting = this.#urgent.length > 0 ? this.#urgent : this.#others
    for (let count = Math.min(STEPS_PER_TURN, this.#room, waiting.length); count > 0; count--) {
      const end = (): void => void (this.#steps.delete(end) && this.#schedule())
      this.#steps.add(end)
      // A few jobs keep the order in which they were scheduled.
      const admit =
        waiting.length > count ? takeRandom(waiting, this.#runtime.random) : waiting.shift()
      admit?.(end)
    }
    this.#schedule()
  }
}
