import { sleep } from '../../core/contract/clock.ts'
import { summarizeError } from '../../core/jobs/failure.ts'
import type { Mutex } from '../../core/locks/mutex.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { anySignal } from '../../core/util/abort.ts'
import { Runner } from '../loop/runner.ts'
import {
  type FamilySettings,
  MAX_ROWS,
  type RowErrorContext,
  type RowRunContext,
  type ScheduleRow,
} from '../options/options.ts'
import { reportError } from '../options/report-error.ts'
import { MAX_SLEEP_MS } from '../timing/intervals.ts'
import type { Ticks } from '../timing/ticks.ts'
import {
  ambiguityWarnings,
  emptyListWarning,
  type FamilyFault,
  familyWarning,
  limitedPerFamily,
  misnamedColumnWarning,
  noTimingWarning,
  slotsWarning,
} from '../warnings.ts'
import { Lister, type ListTimes } from './lister.ts'
import { type Listing, RESTORE_MS, Row, type RowHost } from './row.ts'
import { type ParsedRow, RowParser } from './row-parser.ts'
import { Slots } from './slots.ts'

/** Limits one turn of the event loop. One unusual cron expression can take tens of milliseconds. */
const BATCH = { size: 100, ms: 20 }

/** So many idle rows are read in turn during `MAX_SLEEP_MS`, to notice data loss. */
const REREADS = 20

const MISSING: Listing = { phase: 'missing' }

/** One process's part in `scheduleEach`. See "Rows" in docs/internals/core.md. */
export class Family implements RowHost {
  readonly runtime: Runtime
  readonly settings: FamilySettings
  readonly lister: Lister
  readonly slots: Slots
  readonly #mutex: (name: string) => Mutex
  readonly #job: (context: RowRunContext<ScheduleRow>) => unknown
  readonly #rows = new Map<string, Row>()
  /** Of the rows that are on, or have been, or whose record has yet to be switched off. */
  readonly #runners = new Map<string, Runner>()
  readonly #stopped = new AbortController()
  readonly #signal: AbortSignal
  /** The timings that are unambiguous, or have been logged. */
  readonly #checked = new WeakSet<Ticks>()
  #parser: RowParser | undefined
  /** The errors since the latest list, and since the one before. They are not reported again. */
  #errors: readonly [Set<string>, Set<string>] = [new Set(), new Set()]
  #rotation: Iterator<Runner, undefined> = this.#runners.values()
  /** The local time up to which the rotation has been served. */
  #rotatedAt: number
  /** The local time at which all rows were last woken because of data loss. */
  #sweptAt = Number.NEGATIVE_INFINITY
  /** The local time by which other processes have also restored the rows that have due work. */
  #sweepAgainAt: number | undefined

  constructor(
    runtime: Runtime,
    settings: FamilySettings,
    mutex: (name: string) => Mutex,
    job: (context: RowRunContext<ScheduleRow>) => unknown,
  ) {
    this.runtime = runtime
    this.settings = settings
    this.#mutex = mutex
    this.#job = job
    this.#rotatedAt = runtime.clock.now()
    const [signal, dispose] = anySignal([this.#stopped.signal, runtime.stopping])
    this.#signal = signal
    this.slots = new Slots(runtime, settings.concurrency, () => this.lister.checkRecent())
    this.lister = new Lister(runtime, settings, signal)
    const apply = (rows: readonly unknown[], times: ListTimes) => this.#apply(rows, times)
    const applied = (): void => this.#afterList()
    const fail = (error: unknown, failingMs: number, source: 'engine' | 'list'): void => {
      // A failure that lasts is reported every hour.
      this.#report('list', `${Math.floor(failingMs / 3_600_000)}`, error, { name: settings.family })
      if (source === 'list') this.#afterFailedList()
    }
    // `list` must not inherit the locks of the code that called `scheduleEach`.
    runtime.reentry.runOutside(() => void this.lister.run({ apply, applied, fail }).then(dispose))
  }

  async stop(): Promise<void> {
    this.#stopped.abort()
    const runners = [...this.#runners.values()]
    const stops = runners.map((runner) => runner.stop())
    // Two jobs that both call this would wait for each other.
    if (!runners.some((runner) => runner.isInsideJob)) await Promise.all(stops)
  }

  onLoss(): void {
    const now = this.runtime.clock.now()
    if (now < this.#sweptAt + this.settings.refreshMs) return
    this.#sweep()
    this.#sweepAgainAt = now + this.settings.refreshMs + this.lister.durationMs + 2 * RESTORE_MS
  }

  /** In an outage, every row has the same error apart from its name. */
  onError(error: unknown, { name, id }: Row): void {
    this.#report('step', summarizeError(error).replaceAll(name, ''), error, { name, id })
  }

  onSettled({ name }: Row): void {
    void this.#runners.get(name)?.stop()
    this.#runners.delete(name)
  }

  async #apply(list: readonly unknown[], times: ListTimes): Promise<void> {
    const { family } = this.settings
    this.#errors = [new Set(), this.#errors[0]]
    const parser = new RowParser(family, this.#parser)
    await this.#inBatches(list, (value) => parser.add(value))
    this.#parser = parser
    const { rows } = parser
    const isTooLong = list.length > MAX_ROWS
    if (isTooLong) {
      const message = `list() returned ${list.length} rows, and the limit is ${MAX_ROWS}.`
      this.#report('limit', '', new RangeError(message), { name: family })
    }
    await this.#inBatches(rows.values(), (parsed) => this.#applyRow(parsed, times, isTooLong))
    let switchedOff = 0
    await this.#inBatches(this.#rows.values(), (row) => {
      if (rows.has(row.name)) return
      const wasOff = row.phase === 'off'
      this.#update(row, MISSING, times)
      if (row.phase === 'off' && !wasOff) switchedOff += 1
      if (row.phase === 'off' && !this.#runners.has(row.name)) this.#rows.delete(row.name)
    })
    if (list.length === 0 && switchedOff > 1)
      this.runtime.warn(emptyListWarning(family, switchedOff))
    if (list.length > 0 && !parser.hasTimingField) this.runtime.warn(noTimingWarning(family))
    for (const column of parser.columns.found)
      this.runtime.warn(misnamedColumnWarning(column, family))
    await this.#warnOfTimings(rows.values(), times.latest)
    rows.clear()
  }

  /** Logs each ambiguous timing once. Those beyond the hourly limit are left to a later list. */
  async #warnOfTimings(rows: Iterable<ParsedRow>, nowMs: number): Promise<void> {
    const unchecked = new Map<Ticks, string>()
    for (const row of rows) {
      if (row.phase === 'on' && !this.#checked.has(row.ticks)) unchecked.set(row.ticks, row.name)
    }
    await this.#inBatches(unchecked, ([ticks, name]) => {
      const isDone = ambiguityWarnings(name, ticks, nowMs).every((finding) =>
        this.runtime.warn(limitedPerFamily(this.settings.family, finding)),
      )
      if (isDone) this.#checked.add(ticks)
      else unchecked.clear()
    })
  }

  #afterList(): void {
    if (this.slots.busyMs > this.settings.graceMs) this.runtime.warn(slotsWarning(this.settings))
    // Before the rotation, because a row that has been woken passes its slot on.
    this.slots.grant()
    this.#checkRecords()
  }

  #applyRow(parsed: ParsedRow, times: ListTimes, isTooLong: boolean): void {
    const { name, id, phase, error } = parsed
    let row = this.#rows.get(name)
    if (row === undefined && isTooLong && this.#rows.size >= MAX_ROWS) return
    if (phase === 'invalid') {
      const context = id === undefined ? { name } : { name, id }
      this.#report('row', `${name} ${summarizeError(error)}`, error, context)
    }
    if (id === undefined || !parsed.isNamed) return
    row ??= new Row(this, name, id, times)
    this.#rows.set(name, row)
    this.#update(row, parsed, times)
  }

  #update(row: Row, listing: Listing, times: ListTimes): void {
    if (!row.update(listing, times)) return
    const known = this.#runners.get(row.name)
    if (known) return known.wake()
    const job = (context: Omit<RowRunContext<ScheduleRow>, 'row'>): unknown =>
      this.#job({ ...context, row: row.data as ScheduleRow })
    const runner = new Runner(this.#mutex(row.name), row.settings, job, row)
    this.#runners.set(row.name, runner)
    runner.start()
  }

  /** Restoring a record needs only the engine, and other processes wait only so long for this one. */
  #afterFailedList(): void {
    for (const row of this.#rows.values()) if (row.isLost) this.#runners.get(row.name)?.wake()
    this.#checkRecords()
  }

  #checkRecords(): void {
    if (this.#sweepAgainAt !== undefined && this.runtime.clock.now() >= this.#sweepAgainAt) {
      this.#sweepAgainAt = undefined
      this.#sweep()
    }
    this.#rotate()
  }

  /** Makes every row read its record. */
  #sweep(): void {
    this.#sweptAt = this.runtime.clock.now()
    this.#inBatches(this.#runners.values(), (runner) => runner.wake()).catch(() => undefined)
  }

  /** Wakes the next few rows, in turn. */
  #rotate(): void {
    // `memory:` loses no data, and under fake timers each read costs the test real time.
    if (this.runtime.clock.isInProcess) return
    const now = this.runtime.clock.now()
    const stepMs = MAX_SLEEP_MS / Math.min(REREADS, this.#runners.size)
    this.#rotatedAt = Math.max(this.#rotatedAt, now - MAX_SLEEP_MS)
    while (this.#rotatedAt + stepMs <= now) {
      const { value } = this.#rotation.next()
      if (value === undefined) this.#rotation = this.#runners.values()
      else this.#rotatedAt += stepMs
      value?.wake()
    }
  }

  async #inBatches<T>(items: Iterable<T>, handle: (item: T) => void): Promise<void> {
    const { clock } = this.runtime
    let [count, startedAt] = [0, clock.now()]
    for (const item of items) {
      if (++count >= BATCH.size || clock.now() > startedAt + BATCH.ms) {
        await sleep(clock, 0, this.#signal)
        count = 0
        startedAt = clock.now()
      }
      this.#signal.throwIfAborted()
      handle(item)
    }
  }

  #report(fault: FamilyFault, detail: string, error: unknown, context: RowErrorContext): void {
    const key = `${fault} ${detail}`
    const isKnown = this.#errors.some((errors) => errors.has(key))
    this.#errors[0].add(key)
    if (isKnown) return
    const log = (unhandled: unknown): void =>
      void this.runtime.warn(familyWarning(fault, this.settings.family, context.name, unhandled))
    void reportError(this.runtime, this.settings, error, context, log)
  }
}
