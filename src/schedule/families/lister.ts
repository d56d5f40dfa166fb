/**
 * Decides when `scheduleEach` calls the application's `list`. "A list" is one such call.
 *
 * A row may start work only after a list has shown that it still exists, but each list is a query on
 * the application's database. A list therefore happens every `refreshMs`, when work becomes due, and
 * at intervals during a backlog, which is work that waits for a slot. A rate limit bounds the cost.
 *
 * Times whose name starts with `local` are on this process's clock. The others are on the engine's.
 */
import { sleep } from '../../core/contract/clock.ts'
import { type ControlsSnapshot, isDenied, readControlsSnapshot } from '../../core/jobs/controls.ts'
import { readHistory } from '../../core/jobs/history.ts'
import { formatValue } from '../../core/options/validation.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { abortable, onAbort } from '../../core/util/abort.ts'
import type { FamilySettings, ScheduleRow } from '../options/options.ts'
import { MAX_POLL_MS } from '../timing/intervals.ts'

const LIST_TIMEOUT_MS = 30_000

/**
 * The rate limit on lists. After a quiet time, two lists may follow each other at once, such as a
 * refresh and the list for a tick. Further ones come one per interval, which makes at most 12 in any
 * minute. A shorter `refreshMs` replaces the interval. The lists that renew a backlog's rows are not
 * counted, but each follows a whole interval without a list.
 */
const MIN_INTERVAL_MS = 6000

/**
 * During a backlog, the wait between two lists is this many times the duration of a list, so that a
 * costly query stays rare. A list of 1 s is renewed after 20 s, unless `refreshMs` is shorter.
 */
const REST_FACTOR = 20

/** The times of a successful list, on the engine's clock. Rows use them to date their edits. */
export interface ListTimes {
  /** When `scheduleEach` was called. */
  readonly scheduledAt: number
  /** When the previous successful list began. For the first list, it is `scheduledAt`. */
  readonly previousBeganAt: number
  /** When this list began. The clock is read first, so the rows include every edit up to then. */
  readonly beganAt: number
  /**
   * Whether the previous list is unusually old, after failed lists or a suspension of the process. A
   * row may have been removed and added again in that gap.
   */
  readonly followsGap: boolean
  /** When the family was last resumed, or `beganAt` while it is deferred. */
  readonly deferredUntil?: number | undefined
}

/**
 * Why a list is needed before `refreshMs` has passed. It still waits for the rate limit.
 *
 * - `not yet`: none is needed.
 * - `at once`: the latest list has failed.
 * - `renewal`: a backlog's rows are getting old.
 * - `due`: a row has work at `dueAt`, and needs a list from that time or later.
 */
type Need =
  | { readonly when: 'not yet' | 'at once' | 'renewal' }
  | { readonly when: 'due'; readonly dueAt: number }

/** A call of `list`, or the read of the engine before it, that has failed. */
export interface ListError {
  readonly error: unknown
  /** The time since the last success. */
  readonly failingMs: number
  /** When `list` was called, on the engine's clock. It was not called if the engine failed. */
  readonly beganAt: number | undefined
}

interface ListHandlers {
  /** Receives the controls that are read before each list. Returns the list's `deferredUntil`. */
  readonly receive: (controls: ControlsSnapshot) => number | undefined
  /** Updates the family from the rows that `list` has returned. */
  readonly apply: (rows: readonly unknown[], times: ListTimes) => Promise<void>
  /** Is called after `apply`, when `checkRecent` allows runs to start again. */
  readonly applied: (times: ListTimes) => void
  readonly fail: (failure: ListError) => void
}

/** The loop that calls `list` for one family, with one call at a time. */
export class Lister {
  /** The latest successful list. */
  latest: ListTimes | undefined
  /** The engine's clock minus the local one. */
  offsetMs = 0
  /** How long it took to fetch and apply the latest successful list. */
  durationMs = 0
  readonly #runtime: Runtime
  readonly #settings: FamilySettings
  readonly #signal: AbortSignal
  readonly #localCreatedAt: number
  /** The callers of `refresh` that wait for the next list. */
  readonly #refreshes: (() => void)[] = []
  /** Aborting it ends the sleep in `#rest`, which then computes the time of the next list again. */
  #wake = new AbortController()
  #need: Need = { when: 'not yet' }
  /** The earliest time at which the rate limit allows another list. */
  #localAllowedAt: number
  /** When a backlog needs the latest list to be renewed. It is unset until a list has been applied. */
  #localRenewAt: number | undefined
  #phase: 'listing' | 'resting' = 'resting'
  #deferredUntil: number | undefined

  constructor(runtime: Runtime, settings: FamilySettings, signal: AbortSignal) {
    this.#runtime = runtime
    this.#settings = settings
    this.#signal = signal
    this.#localCreatedAt = runtime.clock.now()
    this.#localAllowedAt = this.#localCreatedAt - MIN_INTERVAL_MS
    onAbort(signal, () => this.#wake.abort())
  }

  /**
   * Asks for a list that begins at `dueAt` or later. Only the earliest demand is kept, and any list
   * clears it. A row for which that list was too early must therefore ask again.
   */
  demand(dueAt: number): void {
    const need = this.#need
    if (this.latest !== undefined && dueAt <= this.latest.beganAt) return
    if (this.#isNeededNow || (need.when === 'due' && need.dueAt <= dueAt)) return
    this.#need = { when: 'due', dueAt }
    this.#wake.abort()
  }

  /** Asks for a list that begins after the latest one. */
  demandNext(): void {
    if (this.latest !== undefined) this.demand(this.latest.beganAt + 1)
  }

  /**
   * Whether the latest list is recent enough for a run to start. If a renewal is due, this also asks
   * for it. Runs would stop during every renewal if the old list expired at that moment, so it stays
   * valid for about twice the time that a list takes.
   */
  checkRecent(): boolean {
    if (this.#localRenewAt === undefined) return false
    const overdueMs = this.#runtime.clock.now() - this.#localRenewAt
    if (overdueMs >= 0 && this.#phase === 'resting' && !this.#isNeededNow) {
      this.#need = { when: 'renewal' }
      this.#wake.abort()
    }
    return overdueMs <= 2 * this.durationMs + MAX_POLL_MS
  }

  /** Resolves when a list that begins after this call has been applied, or has failed. */
  refresh(): Promise<void> {
    if (this.#signal.aborted) return Promise.resolve()
    this.#wake.abort()
    return new Promise((resolve) => this.#refreshes.push(resolve))
  }

  /** Lists until the signal aborts. Never rejects. */
  async run({ receive, apply, applied, fail }: ListHandlers): Promise<void> {
    const { clock } = this.#runtime
    const { refreshMs } = this.#settings
    let localSucceededAt = this.#localCreatedAt
    while (!this.#signal.aborted) {
      const refreshes = this.#refreshes.splice(0)
      const intervalMs = Math.min(MIN_INTERVAL_MS, refreshMs)
      // A renewal does not count towards the rate limit. A backlog would otherwise use up the limit,
      // and the list for the next tick would have to wait.
      if (this.#need.when !== 'renewal') {
        this.#localAllowedAt = Math.max(this.#localAllowedAt + intervalMs, clock.now())
      }
      const followsGap = clock.now() - localSucceededAt > refreshMs + MIN_INTERVAL_MS
      const localStartedAt = clock.now()
      this.#phase = 'listing'
      let beganAt: number | undefined
      try {
        beganAt = await this.#readControls(receive)
        const rows = await this.#list()
        const scheduledAt =
          this.latest?.scheduledAt ?? Math.floor(this.#localCreatedAt + this.offsetMs)
        const previousBeganAt = this.latest?.beganAt ?? scheduledAt
        const deferredUntil = this.#deferredUntil
        this.latest = { scheduledAt, previousBeganAt, beganAt, followsGap, deferredUntil }
        this.#need = { when: 'not yet' }
        await apply(rows, this.latest)
        localSucceededAt = clock.now()
        // A duration above the timeout is not the query's, and usually means a suspended process.
        // Without the cap, `checkRecent` would allow that long for the next list, and accept old rows.
        this.durationMs = Math.min(localSucceededAt - localStartedAt, LIST_TIMEOUT_MS)
        const restMs = Math.min(REST_FACTOR * this.durationMs, refreshMs)
        this.#localRenewAt = localSucceededAt + Math.max(MIN_INTERVAL_MS, restMs)
        applied(this.latest)
      } catch (error) {
        this.#need = { when: 'at once' }
        const failure = { error, failingMs: clock.now() - localSucceededAt }
        if (!this.#signal.aborted) fail({ ...failure, beganAt })
      }
      this.#phase = 'resting'
      for (const resolve of refreshes) resolve()
      await this.#rest(clock.now() + refreshMs)
    }
    for (const resolve of this.#refreshes) resolve()
  }

  get #isNeededNow(): boolean {
    return this.#need.when === 'at once' || this.#need.when === 'renewal'
  }

  /** Sleeps until the next list, which is at `localRefreshAt` unless one is needed earlier. */
  async #rest(localRefreshAt: number): Promise<void> {
    const { clock } = this.#runtime
    while (!this.#signal.aborted) {
      const waitMs = this.#localNextListAt(localRefreshAt) - clock.now()
      if (waitMs <= 0) return
      this.#wake = new AbortController()
      await sleep(clock, waitMs, this.#wake.signal).catch(() => undefined)
    }
  }

  #localNextListAt(localRefreshAt: number): number {
    const need = this.#need
    const localEarliestAt = Math.min(this.#localAllowedAt, localRefreshAt)
    if (this.#isNeededNow || this.#refreshes.length > 0) return localEarliestAt
    if (need.when !== 'due') return localRefreshAt
    return Math.min(localRefreshAt, Math.max(localEarliestAt, need.dueAt - this.offsetMs))
  }

  /** Resolves to the engine's time. The same read shows whether an operator has deferred the family. */
  async #readControls(receive: ListHandlers['receive']): Promise<number> {
    const runtime = this.#runtime
    const read = () => readControlsSnapshot(runtime)
    const controls = await abortable(this.#signal, read).catch((error: unknown) => {
      // Jobs must run without permission to read the controls, and their claims log that case. If
      // every request is denied, as with a wrong password, the read below fails the list.
      if (!isDenied(error)) throw error
    })
    // Without the controls, any record gives the engine's time. This name has the family's prefix,
    // so it is permitted, and its record is empty, because no row has an empty id.
    const readEmpty = () => readHistory(runtime, `${this.#settings.family}:`)
    const { nowMs } = controls ?? (await abortable(this.#signal, readEmpty))
    this.offsetMs = nowMs - runtime.clock.now()
    if (controls) this.#deferredUntil = receive(controls)
    return nowMs
  }

  /** Calls the application's `list`. It stops waiting at the timeout, even if that ignores its signal. */
  async #list(): Promise<unknown[]> {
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

/**
 * Rejects a driver's result object, such as `{ rows }` or `[rows, fields]`, that `list` has returned
 * in place of its rows. It would look like a list without any valid row, and switch every job off.
 */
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
