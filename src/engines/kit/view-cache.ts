import type { LogView } from './log-view.ts'

/** For a shorter log, sending a position costs about as much as it saves. */
const MIN_CHARACTERS = 2048
export const MAX_CACHED_CHARACTERS = 16_000_000

/** The latest views of long logs. The least recently used ones are evicted. */
export class ViewCache {
  readonly #views = new Map<string, { readonly view: LogView; readonly size: number }>()
  #size = 0

  get(name: string): LogView | undefined {
    return this.#views.get(name)?.view
  }

  set(name: string, view: LogView | undefined): void {
    this.#size -= this.#views.get(name)?.size ?? 0
    this.#views.delete(name)
    if (view?.mark === undefined || view.lock.isFinished) return
    const size = view.entries.reduce((sum, { request }) => sum + request.length, view.lock.size)
    if (size < MIN_CHARACTERS) return
    this.#views.set(name, { view, size })
    this.#size += size
    for (const oldest of this.#views.keys()) {
      if (this.#size <= MAX_CACHED_CHARACTERS) return
      this.set(oldest, undefined)
    }
  }
}
