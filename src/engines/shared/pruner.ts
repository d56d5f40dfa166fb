import { type Clock, sleep } from '../../core/contract/clock.ts'

/** Fewer names are left to the cleanup that later calls perform, so an idle server can suspend. */
const MIN_NAMES = 250
const MIN_INTERVAL_MS = 120_000
/** Covers leases that end after the last acquire, and a pass that another process just made. */
const MARGIN_MS = 90_000
const PAGE_PAUSE_MS = 10

/** Removes the unused locks on one page. Resolves to the next cursor, if there is one. */
type PrunePage<Cursor> = (cursor?: Cursor) => Promise<Cursor | undefined>

/**
 * Removes unused locks in the background after a process has used many names, even if it is idle by
 * then. Its timers do not keep the process running.
 */
export class Pruner<Cursor> {
  readonly #clock: Clock
  readonly #retentionMs: number
  readonly #prunePage: PrunePage<Cursor>
  #lastName = ''
  #names = 0
  #lastPassAt = 0
  #running: AbortController | undefined
  #closed = false

  constructor(clock: Clock, retentionMs: number, prunePage: PrunePage<Cursor>) {
    this.#clock = clock
    this.#retentionMs = retentionMs
    this.#prunePage = prunePage
  }

  /** Call for every acquire and release. Changes of name are a cheap bound on distinct names. */
  noteUse(name: string): void {
    if (name === this.#lastName) return
    this.#lastName = name
    this.#names += 1
    if (this.#names < MIN_NAMES || this.#closed) return
    this.#names = 0
    this.#lastPassAt = this.#clock.now() + this.#retentionMs + MARGIN_MS
    if (this.#running !== undefined) return
    this.#running = new AbortController()
    // Only close() makes it reject.
    this.#run(this.#running.signal).catch(() => {})
  }

  close(): void {
    this.#closed = true
    this.#running?.abort()
  }

  async #run(signal: AbortSignal): Promise<void> {
    let delayMs = this.#retentionMs
    let startedAt: number
    do {
      await sleep(this.#clock, delayMs, signal, false)
      startedAt = this.#clock.now()
      // A later pass or call catches up after a failure.
      await this.#pass(signal).catch(() => {})
      delayMs = Math.max(MIN_INTERVAL_MS, this.#retentionMs / 3)
    } while (startedAt < this.#lastPassAt)
    this.#running = undefined
  }

  async #pass(signal: AbortSignal): Promise<void> {
    let cursor = await this.#prunePage()
    while (cursor !== undefined) {
      await sleep(this.#clock, PAGE_PAUSE_MS, signal, false)
      cursor = await this.#prunePage(cursor)
    }
  }
}
