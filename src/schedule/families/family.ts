import { CONTROLS_NAME, type ControlsSnapshot } from '../../core/jobs/controls.ts'
import { summarizeError } from '../../core/jobs/failure.ts'
import { localFamilies } from '../../core/jobs/local-families.ts'
import { Mutex } from '../../core/locks/mutex.ts'
import { DEFAULT_LEASE } from '../../core/options/options.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { anySignal } from '../../core/util/abort.ts'
import { Runner, sharedOf } from '../loop/runner.ts'
import {
  type FamilySettings,
  MAX_ROWS,
  type RowRunContext,
  type ScheduleRow,
} from '../options/options.ts'
import { ambiguityWarnings } from '../reporting/warnings.ts'
import type { Ticks } from '../timing/ticks.ts'
import { batchesUntil, type InBatches } from './batches.ts'
import { FamilyControls } from './family-controls.ts'
import { FamilyReporter } from './family-reporter.ts'
import type { Listing } from './listed-row.ts'
import { type ListError, Lister, type ListTimes } from './lister.ts'
import { Rereader } from './rereader.ts'
import { Row, type RowHost } from './row.ts'
import { type ParsedRow, RowParser } from './row-parser.ts'
import { Slots } from './slots.ts'
import { TimerQueue } from './timer-queue.ts'
import {
  emptyListWarning,
  limitedPerFamily,
  misnamedColumnWarning,
  noTimingWarning,
  slotsWarning,
  unstoredTickWarning,
} from './warnings.ts'

const MISSING: Listing = { phase: 'missing' }

/** One process's part in `scheduleEach`: it applies each list to the rows, and starts their loops. */
export class Family implements RowHost {
  readonly runtime: Runtime
  readonly settings: FamilySettings
  readonly lister: Lister
  readonly slots: Slots
  readonly timers: TimerQueue
  readonly controls: FamilyControls
  readonly #mutex: (name: string) => Mutex
  readonly #job: (context: RowRunContext<ScheduleRow>) => unknown
  readonly #rows = new Map<string, Row>()
  /** Of the rows that are on, or have been, or whose record has yet to be switched off. */
  readonly #runners = new Map<string, Runner>()
  readonly #stopped = new AbortController()
  readonly #signal: AbortSignal
  readonly #inBatches: InBatches
  readonly #reporter: FamilyReporter
  readonly #rereader: Rereader
  /** The timings that are unambiguous, or have been logged. */
  readonly #checked = new WeakSet<Ticks>()
  #parser: RowParser | undefined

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
    const [signal, dispose] = anySignal([this.#stopped.signal, runtime.stopping])
    this.#signal = signal
    this.#inBatches = batchesUntil(signal, runtime.clock)
    this.#reporter = new FamilyReporter(runtime, settings)
    this.#rereader = new Rereader(this, this.#runners, this.#inBatches)
    const controlsMutex = new Mutex(runtime, CONTROLS_NAME, DEFAULT_LEASE)
    this.controls = new FamilyControls(controlsMutex, settings.family, signal, {
      onResumed: () => this.slots.grant(),
      onRetried: () => this.#rereader.onRetried(),
    })
    const mayStart = (): boolean => !this.controls.isDeferred && this.lister.checkRecent()
    this.slots = new Slots(runtime, settings.concurrency, mayStart)
    this.timers = new TimerQueue(runtime.clock)
    this.lister = new Lister(runtime, settings, signal)
    // `list` must not inherit the locks of the code that called `scheduleEach`.
    runtime.reentry.runOutside(() => void this.#listUntilStopped().then(dispose))
  }

  async stop(): Promise<void> {
    this.#stopped.abort()
    const runners = [...this.#runners.values()]
    const stops = runners.map((runner) => runner.stop())
    // Two jobs that both call this would wait for each other.
    if (!runners.some((runner) => runner.isInsideJob)) await Promise.all(stops)
  }

  listsAsOn(name: string): boolean {
    return this.#rows.get(name)?.listed.state.phase === 'on'
  }

  onLoss(): void {
    this.#rereader.onLoss()
  }

  onSettled(name: string): void {
    void this.#runners.get(name)?.stop()
    this.#runners.delete(name)
  }

  async #listUntilStopped(): Promise<void> {
    const receive = (snapshot: ControlsSnapshot): number | undefined => {
      this.controls.receive(snapshot)
      return this.controls.deferredUntil(snapshot.nowMs)
    }
    const ignoreControls = sharedOf(this.runtime).controls.observe(receive)
    localFamilies(this.runtime).add(this)
    await this.lister.run({
      receive,
      apply: (rows, times) => this.#apply(rows, times),
      applied: (times) => this.#afterList(times),
      fail: (failure) => this.#afterFailedList(failure),
    })
    localFamilies(this.runtime).delete(this)
    ignoreControls()
    this.#warnOfUnstoredTicks()
  }

  /** Storing them, as due or as skipped, could replace the newer copy of a process that stays. */
  #warnOfUnstoredTicks(): void {
    const nowMs = this.runtime.clock.now() + this.lister.offsetMs
    const ticks = [...this.#rows.values()].flatMap(({ name, watch, wantsRecord }) => {
      const tick = wantsRecord ? watch.findUnstoredTick(nowMs) : undefined
      return tick === undefined ? [] : [{ name, tick }]
    })
    for (const { name, tick } of ticks)
      this.runtime.warn(unstoredTickWarning(this.settings.family, name, tick, ticks.length))
  }

  async #apply(list: readonly unknown[], times: ListTimes): Promise<void> {
    const { family } = this.settings
    this.#reporter.onList()
    const parser = new RowParser(family, this.#parser)
    await this.#inBatches(list, (value) => parser.add(value))
    this.#parser = parser
    const { rows } = parser
    const isTooLong = list.length > MAX_ROWS
    if (isTooLong) {
      const message = `list() returned ${list.length} rows, and the limit is ${MAX_ROWS}.`
      this.#reporter.report('limit', '', new RangeError(message), { name: family })
    }
    await this.#inBatches(rows.values(), (parsed) => this.#applyRow(parsed, times, isTooLong))
    let switchedOff = 0
    await this.#inBatches(this.#rows.values(), (row) => {
      if (rows.has(row.name)) return
      const wasOff = row.listed.state.phase === 'off'
      this.#update(row, MISSING, times)
      if (row.listed.state.phase !== 'off') return
      if (!wasOff) switchedOff += 1
      if (!this.#runners.has(row.name)) this.#rows.delete(row.name)
    })
    if (list.length === 0 && switchedOff > 1)
      this.runtime.warn(emptyListWarning(family, switchedOff))
    if (list.length > 0 && !parser.hasTimingField) this.runtime.warn(noTimingWarning(family))
    for (const column of parser.columns.found)
      this.runtime.warn(misnamedColumnWarning(column, family))
    await this.#warnOfTimings(rows.values(), times.beganAt)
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

  #afterList({ beganAt }: ListTimes): void {
    this.controls.onListed(beganAt)
    if (this.slots.busyMs > this.settings.graceMs) this.runtime.warn(slotsWarning(this.settings))
    // Before the rotation, because a row that has been woken passes its slot on.
    this.slots.grant()
    this.#rereader.readDue()
  }

  #applyRow(parsed: ParsedRow, times: ListTimes, isTooLong: boolean): void {
    const { name, id, phase, error } = parsed
    let row = this.#rows.get(name)
    if (row === undefined && isTooLong && this.#rows.size >= MAX_ROWS) return
    if (phase === 'invalid') {
      const context = id === undefined ? { name } : { name, id }
      this.#reporter.report('row', `${name} ${summarizeError(error)}`, error, context)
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
    const runner = new Runner(this.#mutex(row.name), {
      job: (context) => this.#job({ ...context, row: row.listed.data as ScheduleRow }),
      source: row,
      cadence: row.cadence,
      reporter: this.#reporter.forRow(row.name, row.id),
    })
    this.#runners.set(row.name, runner)
    runner.start(this.#signal)
  }

  #afterFailedList({ error, failingMs, beganAt }: ListError): void {
    // A failure that lasts is reported every hour.
    const hours = Math.floor(failingMs / 3_600_000)
    this.#reporter.report('list', `${hours}`, error, { name: this.settings.family })
    if (beganAt === undefined) return
    this.controls.onListFailure(beganAt, error)
    this.#restoreLostRecords()
  }

  /**
   * Restores lost records even while `list` fails. This process may have the newest copies, and if
   * its rows waited for a list, other processes would restore their older ones first.
   */
  #restoreLostRecords(): void {
    for (const { name, watch } of this.#rows.values()) {
      if (watch.phase === 'lost') this.#runners.get(name)?.wake()
    }
    this.#rereader.readDue()
  }
}
