/** Delays events briefly and sorts them, because workers' messages can arrive out of order. */
export class ReorderBuffer<E extends { readonly atMs: number }> {
  readonly #entries: { event: E; dueAtMs: number }[] = []

  add(event: E, dueAtMs: number): void {
    this.#entries.push({ event, dueAtMs })
  }

  /** Removes the events that are due, and all that happened before them, oldest first. */
  drain(nowMs: number): E[] {
    this.#entries.sort((a, b) => a.event.atMs - b.event.atMs)
    const last = this.#entries.findLastIndex(({ dueAtMs }) => dueAtMs <= nowMs)
    return this.#entries.splice(0, last + 1).map(({ event }) => event)
  }
}
