import { sleep } from '../../core/contract/clock.ts'
import { readHistory } from '../../core/jobs/history.ts'
import { formatValue } from '../../core/options/validation.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { abortable, onAbort } from '../../core/util/abort.ts'
import type { FamilySettings, ScheduleRow } from '../options/options.ts'
import { MAX_POLL_MS } from '../timing/intervals.ts'

const LIST_TIMEOUT_MS = 30_000

/** Two lists may come at once, and then one per interval, which makes at most 12 in any minute. */
const MIN_INTERVAL_MS = 6000

/** A backlog repeats a list after so many times its duration, so that a costly query stays rare. */
const REST_FACTOR = 20

/** When lists began, on the engine's clock. */
export interface ListTimes {
  /** When `scheduleEach` was called. */
  readonly first: number
  /** The last successful list before this one, or else the same as `first`. */
  readonly previous: number
  readonly latest: number
  /** Whether an outage or a pause of the process has left a gap since the previous list. */
  readonly followsGap: boolean
}

interface ListHandlers {
  readonly apply: (rows: readonly unknown[], times: ListTimes) => Promise<void>
  /** Follows `apply`, once the list counts as recent. */
  readonly applied: () => void
  readonly fail: (error: unknown, failingMs: number, source: 'engine' | 'list') => void
}

/** Decides when `scheduleEach` calls `list`: every `refreshMs`, and when work is due. */
export class Lister {
  /** Of the latest successful list. */
  times: ListTimes | undefined
  /** The engine's clock minus the local one. */
  offsetMs = 0
  /** How long it took to fetch and apply the latest successful list. */
  durationMs = 0
  readonly #runtime: Runtime
  readonly #settings: FamilySettings
  readonly #signal: AbortSignal
  readonly #createdAt: number
  readonly #refreshes: (() => void)[] = []
  #wake = new AbortController()
  /** The earliest time from which a list is needed, on the engine's clock. */
  #neededAt = Number.POSITIVE_INFINITY
  /** The earliest local time at which the limit allows another list. */
  #allowedAt = Number.NEGATIVE_INFINITY
  /** The local time from which a backlog needs another list. */
  #renewAt = Number.NEGATIVE_INFINITY
  #phase: 'reading time' | 'listing' | 'resting' = 'resting'

  constructor(runtime: Runtime, settings: FamilySettings, signal: AbortSignal) {
    this.#runtime = runtime
    this.#settings = settings
    this.#signal = signal
    this.#createdAt = runtime.clock.now()
    onAbort(signal, () => this.#wake.abort())
  }

  /** Asks for a list that begins at `time` or later. The next list ends the request in any case. */
  demand(time: number): void {
    if (time <= (this.times?.latest ?? 0) || time >= this.#neededAt) return
    this.#neededAt = time
    this.#wake.abort()
  }

  /**
   * Whether a run may start with a row from the latest list. It asks for the next list in advance,
   * and allows time for that to arrive, so that a slow `list` does not hold up a backlog.
   */
  checkRecent(): boolean {
    const overdueMs = this.#runtime.clock.now() - this.#renewAt
    if (overdueMs >= 0 && this.#phase === 'resting') this.demand((this.times?.latest ?? 0) + 1)
    return overdueMs <= 2 * this.durationMs + MAX_POLL_MS
  }

  /** Resolves when a list that begins after this call has been applied, or has failed. */
  refresh(): Promise<void> {
    if (this.#signal.aborted) return Promise.resolve()
    this.#wake.abort()
    return new Promise((resolve) => this.#refreshes.push(resolve))
  }

  /** Lists until the signal aborts. Never rejects. */
  async run({ apply, applied, fail }: ListHandlers): Promise<void> {
    const { clock } = this.#runtime
    const { refreshMs } = this.#settings
    let succeededAt = this.#createdAt
    while (!this.#signal.aborted) {
      const refreshes = this.#refreshes.splice(0)
      const intervalMs = Math.min(MIN_INTERVAL_MS, refreshMs)
      this.#allowedAt = Math.max(this.#allowedAt + intervalMs, clock.now())
      const followsGap = clock.now() - succeededAt > refreshMs + MIN_INTERVAL_MS
      const startedAt = clock.now()
      try {
        const latest = await this.#readTime()
        const rows = await this.#list()
        const first = this.times?.first ?? Math.floor(this.#createdAt + this.offsetMs)
        this.times = { first, previous: this.times?.latest ?? first, latest, followsGap }
        this.#neededAt = Number.POSITIVE_INFINITY
        await apply(rows, this.times)
        succeededAt = clock.now()
        // The process may have been suspended, which says nothing about the next list.
        this.durationMs = Math.min(succeededAt - startedAt, LIST_TIMEOUT_MS)
        const restMs = Math.min(REST_FACTOR * this.durationMs, refreshMs)
        this.#renewAt = succeededAt + Math.max(MIN_INTERVAL_MS, restMs)
        applied()
      } catch (error) {
        this.#neededAt = Number.NEGATIVE_INFINITY
        const source = this.#phase === 'listing' ? 'list' : 'engine'
        if (!this.#signal.aborted) fail(error, clock.now() - succeededAt, source)
      }
      this.#phase = 'resting'
      for (const resolve of refreshes) resolve()
      await this.#rest(clock.now() + refreshMs)
    }
    for (const resolve of this.#refreshes) resolve()
  }

  async #rest(latestAt: number): Promise<void> {
    const { clock } = this.#runtime
    while (!this.#signal.aborted) {
      const isRequested = this.#refreshes.length > 0
      const neededAt = isRequested ? this.#allowedAt : this.#neededAt - this.offsetMs
      const waitMs = Math.min(latestAt, Math.max(this.#allowedAt, neededAt)) - clock.now()
      if (waitMs <= 0) return
      this.#wake = new AbortController()
      await sleep(clock, waitMs, this.#wake.signal).catch(() => undefined)
    }
  }

  /** No row has an empty id, so the record with that name is empty. */
  async #readTime(): Promise<number> {
    this.#phase = 'reading time'
    const read = () => readHistory(this.#runtime, `${this.#settings.family}:`)
    const { nowMs } = await abortable(this.#signal, read)
    this.offsetMs = nowMs - this.#runtime.clock.now()
    return nowMs
  }

  async #list(): Promise<unknown[]> {
    this.#phase = 'listing'
    const { list } = this.#settings
    const controller = new AbortController()
    const { signal } = controller
    const expire = (): void =>
      controller.abort(new Error(`list() took over ${LIST_TIMEOUT_MS} ms.`))
    this.#signal.throwIfAborted()
    const timer = this.#runtime.clock.setTimer(expire, LIST_TIMEOUT_MS, true)
    const unsubscribe = onAbort(this.#signal, () => controller.abort(this.#signal.reason))
    try {
      return toRows(await abortable(signal, () => list({ signal })))
    } finally {
      timer.cancel()
      unsubscribe()
    }
  }
}

/** A query's whole result counts as a failure. As a list, it would switch every row off. */
function toRows(result: unknown): unknown[] {
  const expected = 'list() must return an array of rows'
  if (!Array.isArray(result)) {
    const key = ['rows', 'data'].find((each) => Array.isArray(Reflect.get(Object(result), each)))
    const advice = key === undefined ? '' : ` Return its property ${key}.`
    throw new TypeError(`${expected}, got ${formatValue(result)}.${advice}`)
  }
  const rows = result as (Partial<ScheduleRow> | undefined)[]
  if (rows.length === 2 && Array.isArray(rows[0]) && rows.every((row) => row?.id === undefined)) {
    throw new TypeError(
      `${expected}, got [rows, fields], as from mysql2 or Sequelize. Return its first element.`,
    )
  }
  // The application may change its array while the rows are applied.
  return [...rows]
}
