import type { Random, Timer } from '../core/contract/clock.ts'
import type { Runtime } from '../core/runtime/runtime.ts'
import type { ControlsWatcher } from './controls-watcher.ts'

const STEPS_PER_TURN = 16

/** With far fewer, each read of the controls would be shared by too few claims. */
const MAX_STEPS = 96

/** Steps that hang, as on an unreachable shard, must not hold up the other jobs for longer. */
const STALL_MS = 1000

/** In a random order, replicas claim different jobs instead of racing for the same one. */
export function takeRandom<T>(items: T[], random: Random): T {
  return items.splice(Math.floor(random.fraction() * items.length), 1)[0] as T
}

/** Limits the steps in progress and per turn of the event loop, as schedules often share a tick. */
export class Pacer {
  readonly #runtime: Runtime
  readonly #controls: ControlsWatcher
  readonly #waiting: ((end: () => void) => void)[] = []
  readonly #steps = new Set<() => void>()
  #turn: Timer | undefined
  #stall: Timer | undefined

  constructor(runtime: Runtime, controls: ControlsWatcher) {
    this.#runtime = runtime
    this.#controls = controls
  }

  /** Resolves in a later turn, to an idempotent function that makes room for another step. */
  turn(): Promise<() => void> {
    return new Promise((resolve) => {
      this.#waiting.push(resolve)
      this.#schedule()
    })
  }

  /** A large record of controls has to be shared by at least as many claims as it has entries. */
  get #room(): number {
    return MAX_STEPS + 2 * this.#controls.entries - this.#steps.size
  }

  #schedule(): void {
    if (this.#turn !== undefined || this.#waiting.length === 0) return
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
    const waiting = this.#waiting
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
