import type { Context } from '../contract/context.ts'
import type { Shape } from '../contract/engine.ts'
import { DeadlockError, ShapeError } from '../contract/errors.ts'
import type { Lease } from './lease.ts'

/** One lock that `run` holds around the work that runs now. */
export interface Hold {
  /** Of which Holdfast it is: all of a process share one context. */
  readonly owner: Reentry
  readonly lease: Lease
  /** The `run` has ended. What it started may live on, without a right to the lock. */
  over: boolean
  /** What the work around holds. */
  outer: Hold | undefined
}

/**
 * The innermost hold whose `run` goes on, without those around it that have ended. Work that starts
 * the next `run` from inside the one before, as a timer that is set there, would else carry along
 * all that ever ran.
 */
function live(innermost: Hold | undefined): Hold | undefined {
  let found = innermost
  while (found?.over === true) found = found.outer
  for (let hold = found; hold !== undefined; hold = hold.outer) {
    while (hold.outer?.over === true) hold.outer = hold.outer.outer
  }
  return found
}

/**
 * Which locks the work that runs now stands inside. The right to enter again belongs to that work
 * and what it starts, and ends with the `run` that gave it: nobody else of the process has it.
 */
export class Reentry {
  readonly #context: Context<Hold | undefined>

  constructor(context: Context<Hold | undefined>) {
    this.#context = context
  }

  /** Whether the caller is work that `run` gave a lock to, and that goes on. */
  get working(): boolean {
    for (let hold = this.#context.getStore(); hold !== undefined; hold = hold.outer) {
      if (hold.owner === this && !hold.over) return true
    }
    return false
  }

  /** Runs `work` inside no lease, also when the caller stands inside one. */
  outside(work: () => void): void {
    this.#context.run(undefined, work)
  }

  /** Makes the holds of a `run`, innermost last. It must `close` them at its end. */
  open(leases: readonly Lease[]): readonly Hold[] {
    const holds: Hold[] = []
    let outer = live(this.#context.getStore())
    for (const lease of leases) {
      outer = { owner: this, lease, over: false, outer }
      holds.push(outer)
    }
    return holds
  }

  close(holds: readonly Hold[]): void {
    for (const hold of holds) hold.over = true
  }

  /** Runs `work` inside these holds. */
  within<T>(holds: readonly Hold[], work: () => T): T {
    return this.#context.run(holds.at(-1), work)
  }

  /**
   * The lease of a lock that the work around holds; `undefined` when it holds none. Throws
   * `DeadlockError` when it holds too few permits, and `ShapeError` when it is another lock.
   */
  find(name: string, shape: Shape, permits: number): Lease | undefined {
    let most: Lease | undefined
    for (let hold = this.#context.getStore(); hold !== undefined; hold = hold.outer) {
      if (hold.owner !== this || hold.over || hold.lease.name !== name) continue
      const held = hold.lease.shape
      if (held.kind !== shape.kind) throw new ShapeError(name, shape, held)
      if (hold.lease.permits >= permits) return hold.lease
      if (most === undefined || hold.lease.permits > most.permits) most = hold.lease
    }
    if (most !== undefined) throw new DeadlockError(name, shape, permits, most.permits)
    return undefined
  }
}
