const MAX_IDLE = 1000

/** Reuses abort controllers, because creating one costs about as much as a request. */
export class AbortControllerPool {
  readonly #idle: AbortController[] = []

  take(): AbortController {
    return this.#idle.pop() ?? new AbortController()
  }

  /** The signal must have no listeners left. Aborted controllers are dropped. */
  recycle(controller: AbortController): void {
    if (controller.signal.aborted || this.#idle.length >= MAX_IDLE) return
    this.#idle.push(controller)
  }
}
