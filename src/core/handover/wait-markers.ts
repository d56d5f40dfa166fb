import { Acquisition } from '../acquire/acquire.ts'
import type { Caller } from '../acquire/caller.ts'
import type { NestedCall } from '../acquire/nested-call.ts'
import type { QueueEntry } from '../contract/engine.ts'
import type { Runtime } from '../runtime/runtime.ts'

/** Limits the burst of requests when thousands of local waiters stall together. */
const MAX_PENDING = 200

const WITHDRAWN = new Error('The marker is no longer needed')

/**
 * Deadlock detection reads the engine, where local waiters have no entries. While a handover is
 * stalled, each nested waiter therefore queues a marker: an entry that only records what it holds.
 */
export class WaitMarkers {
  readonly #runtime: Runtime
  /** By owner info, so that the calls of one task share a marker. */
  readonly #markers = new Map<string, { caller: Caller; acquisition: Acquisition }>()
  readonly #pending = new Set<string>()

  constructor(runtime: Runtime) {
    this.#runtime = runtime
  }

  /** Returns the caller's own marker, if it has one now. */
  publish(caller: Caller): QueueEntry | undefined {
    const { about } = caller.nested as NestedCall
    if (!this.#markers.has(about) && this.#pending.size < MAX_PENDING) this.#add(caller, about)
    return this.#markerOf(caller)?.entry
  }

  withdraw(caller: Caller): void {
    this.#markerOf(caller)?.fail(WITHDRAWN)
  }

  clear(): void {
    for (const { acquisition } of this.#markers.values()) acquisition.fail(WITHDRAWN)
  }

  #markerOf(caller: Caller): Acquisition | undefined {
    const marker = caller.nested && this.#markers.get(caller.nested.about)
    return marker?.caller === caller ? marker.acquisition : undefined
  }

  #add(caller: Caller, about: string): void {
    const runtime = this.#runtime
    const entry = {
      ...caller.entry,
      identity: runtime.random.identity(),
      about,
      lockDelayMs: 0,
    }
    const onQueued = (): void => void this.#pending.delete(about)
    const remove = (): void => {
      onQueued()
      this.#markers.delete(about)
    }
    const listener = {
      isSilent: true,
      renews: true,
      onQueued,
      onRecovery: onQueued,
      onGranted: () => {
        remove()
        runtime.releaseInBackground(entry, { force: true })
      },
      fail: remove,
    }
    const acquisition = new Acquisition(runtime, { ...caller.request, entry }, listener)
    this.#markers.set(about, { caller, acquisition })
    this.#pending.add(about)
    acquisition.join({ startedAt: runtime.clock.now() })
  }
}
