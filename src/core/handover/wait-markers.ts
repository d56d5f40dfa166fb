import { Acquisition } from '../acquire/acquire.ts'
import type { Caller } from '../acquire/caller.ts'
import type { QueueEntry } from '../contract/engine.ts'
import type { Runtime } from '../lease/runtime.ts'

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
    const about = caller.describeWait()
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
    const marker = this.#markers.get(caller.describeWait())
    return marker?.caller === caller ? marker.acquisition : undefined
  }

  #add(caller: Caller, about: string): void {
    const runtime = this.#runtime
    const entry = {
      ...caller.request.entry,
      identity: runtime.random.identity(),
      about,
      lockDelayMs: 0,
    }
    const onQueued = (): void => void this.#pending.delete(about)
    const remove = (): void => {
      onQueued()
      this.#markers.delete(about)
    }
    const limits = { timeoutMs: Number.POSITIVE_INFINITY, signal: undefined }
    const acquisition = new Acquisition(
      runtime,
      { ...caller.request, ...limits, entry, onQueued },
      {
        trace: undefined,
        isSilent: true,
        inCriticalSection: true,
        renews: true,
        releasing: undefined,
        onGranted: () => {
          remove()
          runtime.releaseInBackground(entry, { force: true })
        },
        onRecovery: onQueued,
        onUnavailable: remove,
        fail: remove,
      },
    )
    this.#markers.set(about, { caller, acquisition })
    this.#pending.add(about)
    acquisition.start()
  }
}
