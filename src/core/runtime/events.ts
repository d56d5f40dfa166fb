import type { Kind, Occupant, Recovery } from '../contract/engine.ts'
import type { HoldfastError, LeaseLostError } from '../contract/errors.ts'
import type { Lease } from '../lease/lease.ts'

/** The events of `holdfast.on` and their payloads. */
export interface HoldfastEvents {
  /** A call joined a queue, or its position changed. */
  readonly waiting: {
    readonly name: string
    readonly identity: string
    readonly kind: Kind
    readonly permits: number
    /** The number of waiters ahead. */
    readonly ahead: number
    readonly occupant: Occupant | undefined
  }
  /** A recovery pause delays or refuses a call. Emitted once per call and pause. */
  readonly recovering: Recovery & { readonly name: string; readonly identity: string }
  /** A waiting call cannot reach the engine and is retrying. Emitted once per outage. */
  readonly stalled: {
    readonly name: string
    readonly identity: string
    readonly error: HoldfastError
  }
  /** The engine replied again after `stalled`. */
  readonly resumed: { readonly name: string; readonly identity: string }
  readonly granted: { readonly lease: Lease; readonly waitedMs: number }
  /** A renewal failed and is retried until the lease expires. Emitted once per outage. */
  readonly jeopardy: {
    readonly lease: Lease
    readonly remainingMs: number
    readonly error: HoldfastError
  }
  /** A renewal was confirmed after `jeopardy`. */
  readonly secured: { readonly lease: Lease }
  readonly lost: { readonly lease: Lease; readonly error: LeaseLostError }
  readonly released: { readonly lease: Lease; readonly heldMs: number }
  /** A background operation failed, or an event listener threw. */
  readonly error: { readonly name: string | undefined; readonly error: unknown }
}

/** A listener for `holdfast.on`. */
export type Listener<K extends keyof HoldfastEvents> = (event: HoldfastEvents[K]) => void

/** An event emitter that reports a listener's exception as an `error` event and continues. */
export class Events {
  readonly #listeners = new Map<keyof HoldfastEvents, Set<Listener<never>>>()

  on<K extends keyof HoldfastEvents>(event: K, listener: Listener<K>): () => void {
    const listeners = this.#listeners.get(event) ?? new Set()
    this.#listeners.set(event, listeners)
    // The wrapper makes each registration of the same function independent.
    const wrapper: Listener<K> = (payload) => listener(payload)
    listeners.add(wrapper)
    return () => {
      listeners.delete(wrapper)
    }
  }

  /** Lets hot paths skip building a payload. */
  hasListeners(event: keyof HoldfastEvents): boolean {
    return (this.#listeners.get(event)?.size ?? 0) > 0
  }

  emit<K extends keyof HoldfastEvents>(event: K, payload: HoldfastEvents[K]): void {
    const listeners = this.#listeners.get(event)
    if (listeners === undefined) return
    for (const listener of listeners as Set<Listener<K>>) {
      try {
        listener(payload)
      } catch (error) {
        // Events are emitted from timers and I/O callbacks, where a throw would crash the process.
        if (event !== 'error') this.emit('error', { name: undefined, error })
      }
    }
  }
}
