import { sleep } from '../core/contract/clock.ts'
import {
  CONTROLS_POLL_MS,
  readControls,
  readControlsIfAllowed,
  type SharedControls,
} from '../core/jobs/controls.ts'
import type { Runtime } from '../core/lease/runtime.ts'

type Listener = (shared: SharedControls) => void

/** Polls the controls of all jobs with one request, for as long as a Holdfast has schedules. */
export class ControlsWatcher {
  readonly #runtime: Runtime
  readonly #listeners = new Set<Listener>()
  #polling = new AbortController()
  #reading: Promise<SharedControls> | undefined
  #next: Promise<SharedControls> | undefined

  constructor(runtime: Runtime) {
    this.#runtime = runtime
  }

  /** Concurrent claims share a read, but never one that was sent before they asked. */
  read(): Promise<SharedControls> {
    if (this.#reading === undefined) {
      this.#reading = readControlsIfAllowed(this.#runtime).finally(() => {
        this.#reading = undefined
      })
      return this.#reading
    }
    const readAgain = (): Promise<SharedControls> => {
      this.#next = undefined
      return this.#reading ?? this.read()
    }
    this.#next ??= this.#reading.then(readAgain, readAgain)
    return this.#next
  }

  /** Returns a function that unsubscribes. */
  subscribe(listener: Listener): () => void {
    if (this.#listeners.add(listener).size === 1) {
      this.#polling = new AbortController()
      this.#poll(this.#polling.signal).catch(() => undefined)
    }
    return () => {
      this.#listeners.delete(listener)
      if (this.#listeners.size === 0) this.#polling.abort()
    }
  }

  /** Ignores outages, which each schedule reports when it reads its own record. */
  async #poll(signal: AbortSignal): Promise<never> {
    for (;;) {
      await sleep(this.#runtime.clock, CONTROLS_POLL_MS, signal, false)
      const shared = await readControls(this.#runtime).catch(() => undefined)
      if (shared?.size) for (const listener of this.#listeners) listener(shared)
    }
  }
}
