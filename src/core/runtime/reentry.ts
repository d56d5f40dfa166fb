import type { Context } from '../contract/context.ts'
import type { Shape } from '../contract/engine.ts'
import { DeadlockError, ShapeError } from '../contract/errors.ts'
import type { KeepAlive } from '../lease/keep-alive.ts'
import type { Lease } from '../lease/lease.ts'

/** A lease held by an enclosing `run`. Holds form a chain in the async context. */
export type Hold = (ActiveHold | EndedHold) & {
  /** Identifies the Holdfast, because all instances in a process share one context. */
  readonly owner: Reentry
  outer: Hold | undefined
  /** The lease of a job whose abort listener has started this code. */
  readonly aborted: KeepAlive | undefined
}

interface ActiveHold {
  ended: false
  lease: Lease
}

/**
 * The `run` has ended. Tasks that it started may continue, but cannot reenter the lock. Nor may they
 * retain the lease, whose promises retain the context of the `run` before it.
 */
interface EndedHold {
  ended: true
  lease: undefined
}

/**
 * Unlinks ended holds and returns the innermost active one. Otherwise the chain would grow forever
 * when each `run` schedules the next, for example with a timer.
 */
function pruneEnded(innermost: Hold | undefined): Hold | undefined {
  let active = innermost
  while (active?.ended === true) active = active.outer
  for (let hold = active; hold !== undefined; hold = hold.outer) {
    while (hold.outer?.ended === true) hold.outer = hold.outer.outer
  }
  return active
}

/**
 * Tracks the locks held in the current async context. Only a `run` callback and the tasks that it
 * starts may reenter its lock, and only until that `run` ends.
 */
export class Reentry {
  readonly #context: Context<Hold | undefined>

  constructor(context: Context<Hold | undefined>) {
    this.#context = context
  }

  /** Whether the current code runs inside an active `run` callback of this Holdfast. */
  get inCriticalSection(): boolean {
    for (let hold = this.#context.getStore(); hold !== undefined; hold = hold.outer) {
      if (hold.owner === this && !hold.ended) return true
    }
    return false
  }

  /** Whether the current code was started by the callback of this hold, which has ended. */
  outlives(target: object | undefined): boolean {
    for (let hold = this.#context.getStore(); hold !== undefined; hold = hold.outer) {
      if (hold === target) return hold.ended
    }
    return false
  }

  /**
   * The leases of the enclosing `run` calls, innermost first, or `undefined` if there are none. It
   * includes those of other instances, which may share the engine.
   */
  get leases(): Lease[] | undefined {
    let leases: Lease[] | undefined
    for (let hold = this.#context.getStore(); hold !== undefined; hold = hold.outer) {
      if (hold.ended) continue
      leases ??= []
      leases.push(hold.lease)
    }
    return leases
  }

  /** Runs `work` in a context that holds no locks. */
  runOutside(work: () => void): void {
    this.#context.run(undefined, work)
  }

  /** Like `runOutside`, but `abortedLease` then identifies the lease whose listeners `work` calls. */
  runAsListener(aborted: KeepAlive, work: () => void): void {
    const hold = { owner: this, lease: undefined, ended: true, outer: undefined, aborted } as const
    this.#context.run(hold, work)
  }

  /** The lease of a job whose abort listener has started the current code. */
  get abortedLease(): KeepAlive | undefined {
    return this.#context.getStore()?.aborted
  }

  /** Creates the holds of a `run`, innermost last. The caller must `close` them. */
  open(leases: readonly Lease[]): readonly Hold[] {
    const holds: Hold[] = []
    const store = this.#context.getStore()
    const aborted = store?.aborted
    let outer = pruneEnded(store)
    for (const lease of leases) {
      lease.keepAlive.hasCallback = true
      lease.keepAlive.onCallbackStart()
      outer = { owner: this, lease, ended: false, outer, aborted }
      lease.keepAlive.hold = outer
      holds.push(outer)
    }
    return holds
  }

  close(holds: readonly Hold[]): void {
    for (const hold of holds) {
      const { keepAlive } = hold.lease as Lease
      hold.ended = true
      hold.lease = undefined
      keepAlive.onCallbackEnd()
    }
  }

  runWithin<T>(holds: readonly Hold[], work: () => T): T {
    return this.#context.run(holds.at(-1), work)
  }

  /**
   * Returns the lease that an enclosing `run` holds on this lock, if any. Throws `DeadlockError` if
   * it has too few permits, or `ShapeError` if its kind differs.
   */
  find(name: string, shape: Shape, permits: number): Lease | undefined {
    let largest: Lease | undefined
    for (let hold = this.#context.getStore(); hold !== undefined; hold = hold.outer) {
      if (hold.owner !== this || hold.ended || hold.lease.name !== name) continue
      const held = hold.lease.shape
      if (held.kind !== shape.kind) throw new ShapeError(name, shape, held)
      if (hold.lease.permits >= permits) return hold.lease
      if (largest === undefined || hold.lease.permits > largest.permits) largest = hold.lease
    }
    if (largest !== undefined) throw new DeadlockError(name, shape, permits, largest.permits)
    return undefined
  }
}
