import { sleep } from '../../core/contract/clock.ts'
import { type History, isManual, offOf, timingOf } from '../../core/jobs/history.ts'
import { MAX_MS } from '../../core/options/options.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { untilAborted } from '../../core/util/abort.ts'
import type { Integrity, RecordObserver } from '../claiming/record.ts'
import type { FamilySettings, ScheduleRow, ScheduleSettings } from '../options/options.ts'
import { MAX_POLL_MS, MAX_SLEEP_MS } from '../timing/intervals.ts'
import { isSameTiming, type Ticks } from '../timing/ticks.ts'
import {
  differingListsWarning,
  limitedPerFamily,
  noTickWarning,
  skippedForSlotWarning,
} from '../warnings.ts'
import type { Lister, ListTimes } from './lister.ts'
import { type Absence, isOffByMistake, type RowView } from './row-plan.ts'
import { SlotWait } from './slot-wait.ts'
import type { Slots } from './slots.ts'

/** Time for a process that has found data loss to write back what it knows. */
export const RESTORE_MS = 15_000

/** Whether the engine has the row's record. Times are on the local clock. */
type RecordState =
  | { readonly phase: 'intact' }
  /** A recovery pause may still keep every process from restoring it. */
  | { readonly phase: 'lost'; readonly noticedAt: number }
  /** Its mutex has been granted since. Other processes go first until `heldUntil`. */
  | { readonly phase: 'restorable'; readonly heldUntil: number }

const INTACT: RecordState = { phase: 'intact' }

/** What the rows of one `scheduleEach` share. */
export interface RowHost {
  readonly runtime: Runtime
  readonly settings: FamilySettings
  readonly lister: Lister
  readonly slots: Slots
  /** The engine has lost a write, and so perhaps those of other rows. */
  onLoss(): void
  /** Receives an error outside a run. */
  onError(error: unknown, row: Row): void
  /** The row is off, and its record needs nothing more. */
  onSettled(row: Row): void
}

/** What one list says about a row. */
export type Listing =
  | { readonly phase: 'on'; readonly ticks: Ticks; readonly data: ScheduleRow }
  | { readonly phase: 'off' | 'missing' | 'invalid' }

/** One row in this process: what the lists have shown of it, and what its job is waiting for. */
export class Row implements RowView, RecordObserver {
  readonly name: string
  readonly id: ScheduleRow['id']
  readonly host: RowHost
  readonly settings: Omit<ScheduleSettings, 'ticks'> & { ticks: Ticks }
  /** From the latest list in which the row was on. */
  data: ScheduleRow | undefined
  phase: RowView['phase'] = 'invalid'
  listedAt = -1
  /** The row may have been on from this time. */
  addedAt: number
  changedAt: number
  isUndated = false
  seenAt: number
  absence: Absence
  /** From the request of a slot until its release. */
  #slot: SlotWait | undefined
  /** While the job sleeps: when its work is due, on the engine's clock and on the local one. */
  #alarm: { readonly dueAt: number; readonly localAt: number } | undefined
  /** Set while the job waits for a list or a slot. */
  #resume: (() => void) | undefined
  #record: RecordState = INTACT
  #watchUntil = Number.NEGATIVE_INFINITY

  constructor(
    host: RowHost,
    name: string,
    id: ScheduleRow['id'],
    { first, previous, latest }: ListTimes,
  ) {
    this.name = name
    this.id = id
    this.host = host
    this.settings = { ...host.settings }
    this.addedAt = this.changedAt = previous
    this.seenAt = latest
    this.absence = this.#absence(first, previous)
  }

  get family(): string {
    return this.host.settings.family
  }

  get graceMs(): number {
    return this.host.settings.graceMs
  }

  get refreshMs(): number {
    return this.host.settings.refreshMs
  }

  /** Whether its record is lost, and its mutex has not been granted since. */
  get isLost(): boolean {
    return this.#record.phase === 'lost'
  }

  get hasSlot(): boolean {
    return this.#slot?.isGranted === true
  }

  /** Whether a recent write has yet to be checked. */
  get isWatching(): boolean {
    return this.host.runtime.clock.now() < this.#watchUntil
  }

  /**
   * How long the lost record is left to other processes. While this row waited for a slot, they may
   * have run its tick, and they notice the loss by their next list.
   */
  get lossHoldMs(): number {
    if (this.#record.phase !== 'restorable') return 0
    return Math.max(0, this.#record.heldUntil - this.host.runtime.clock.now())
  }

  /** Applies a list. Returns whether the job has to plan again. */
  update(listing: Listing, { first, previous, latest, followsGap }: ListTimes): boolean {
    const { phase: before, settings, absence } = this
    const wasAbsent = before === 'missing' || before === 'off'
    const isOff = listing.phase === 'off' || (before === 'off' && listing.phase !== 'on')
    if (isOff || listing.phase === 'missing') {
      this.absence = this.#absence(wasAbsent ? absence.from : latest, latest, isOff)
      this.phase = this.absence.kind === 'off' ? 'off' : 'missing'
    } else {
      this.phase = listing.phase
      if (wasAbsent || followsGap) this.seenAt = latest
      if (before === 'off') this.addedAt = absence.until
    }
    if (this.phase === 'invalid') {
      const from = before === 'invalid' ? absence.from : latest
      this.absence = { from, until: latest, kind: 'invalid' }
    }
    const isEdited =
      listing.phase === 'on' && !isSameTiming(settings.ticks.timing, listing.ticks.timing)
    if (isEdited) {
      this.changedAt = previous
      this.isUndated = previous === first && this.data === undefined
    }
    if (listing.phase === 'on') [settings.ticks, this.data] = [listing.ticks, listing.data]
    this.listedAt = this.phase === 'on' || this.phase === 'off' ? latest : -1
    this.#resume?.()
    return isEdited || (before === 'off') !== (this.phase === 'off') || this.#isLate(latest)
  }

  onRead(integrity: Integrity): void {
    const wasIntact = this.#record.phase === 'intact'
    if (wasIntact && integrity !== 'intact') this.host.onLoss()
    if (integrity !== 'lost') this.#record = INTACT
    else if (wasIntact) this.#record = { phase: 'lost', noticedAt: this.host.runtime.clock.now() }
  }

  /**
   * This process has acquired the job's mutex, so any recovery pause has ended. The others could
   * notice the loss during the pause, but try the mutex again only after their next list.
   */
  onLocked(): void {
    if (this.#record.phase !== 'lost') return
    const { runtime, lister } = this.host
    const readyAt = Math.max(this.#record.noticedAt + this.refreshMs, runtime.clock.now())
    this.#record = { phase: 'restorable', heldUntil: readyAt + lister.durationMs + RESTORE_MS }
  }

  /**
   * A failover loses recent writes, so each is checked once. A new timing is checked twice, which
   * is enough to find and end the dispute of any `schedule` that has the old one.
   */
  onWrite(before: History | undefined, after: History): void {
    const { runtime } = this.host
    this.#record = INTACT
    const checks = before && !isSameTiming(before.schedule, after.schedule) ? 2 : 1
    const until = runtime.clock.now() + (checks - 0.5) * MAX_SLEEP_MS
    this.#watchUntil = Math.max(this.#watchUntil, until)
    if (isOffByMistake(before, this) && !offOf(after)) {
      runtime.warn(differingListsWarning(this.family, this.name))
    }
    if (startsWithoutTicks(before, after)) {
      runtime.warn(limitedPerFamily(this.family, noTickWarning(this.name, timingOf(after))))
    }
  }

  /** Another process may have recorded the skip, without having waited itself. */
  onHistory(history: History, nowMs: number): void {
    const { runtime, settings } = this.host
    const tick = this.#slot?.findLostTick(history, settings.startDeadlineMs, nowMs)
    if (tick !== undefined) runtime.warn(skippedForSlotWarning(settings, this.name, tick))
  }

  /**
   * Sleeps between two steps. If work is due after `delayMs`, at `dueAt` on the engine's clock, it
   * also waits for a list from that time and for a slot. No lock is held meanwhile, so any other
   * process can take the work.
   */
  async rest(delayMs: number, dueAt: number | undefined, signal: AbortSignal): Promise<void> {
    const { clock } = this.host.runtime
    this.releaseSlot()
    if (signal.aborted) return
    const { isWatching } = this
    const isSettled = this.phase === 'off' && dueAt === Number.POSITIVE_INFINITY
    if (isSettled && !isWatching) return this.host.onSettled(this)
    const sleepMs = Math.min(delayMs, isWatching ? MAX_SLEEP_MS : MAX_MS)
    this.#alarm = dueAt === undefined ? undefined : { dueAt, localAt: clock.now() + delayMs }
    await sleep(clock, sleepMs, signal).catch(() => undefined)
    this.#alarm = undefined
    if (dueAt !== undefined && sleepMs === delayMs) await this.#waitForTurn(dueAt, signal)
  }

  /**
   * Waits after a step that the engine could not serve, because thousands of rows must not poll it.
   * It takes no slot, or an edit or a lost record would not be stored until a backlog had drained.
   */
  async waitForNextList(signal: AbortSignal): Promise<void> {
    const { lister } = this.host
    const { times } = lister
    this.releaseSlot()
    while (!signal.aborted && lister.times === times) {
      lister.demand((times?.latest ?? 0) + 1)
      await this.#waitForChange(signal)
      this.releaseSlot()
    }
  }

  releaseSlot(): void {
    if (!this.hasSlot) return
    this.#slot = undefined
    this.host.slots.release()
  }

  async #waitForTurn(dueAt: number, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      if (this.listedAt < dueAt) {
        this.releaseSlot()
        this.host.lister.demand(dueAt)
      } else if (this.hasSlot || this.phase === 'off') break
      else if (this.#slot === undefined) this.#requestSlot(dueAt)
      await this.#waitForChange(signal)
    }
  }

  /** Resolves when a list or a slot arrives. */
  async #waitForChange(signal: AbortSignal): Promise<void> {
    await untilAborted(signal, new Promise<void>((resolve) => (this.#resume = resolve)))
    this.#resume = undefined
  }

  /** The request outlasts an interrupted wait, so that a row never has two. */
  #requestSlot(dueAt: number): void {
    const { runtime, lister, slots } = this.host
    const wait = new SlotWait(slots, this.settings.ticks, runtime.clock.now() + lister.offsetMs)
    this.#slot = wait
    slots.request(dueAt, () => {
      wait.onGranted()
      if (this.#resume) this.#resume()
      else this.releaseSlot()
    })
  }

  #absence(from: number, until: number, isOff = false): Absence {
    const kind = isOff || until - from >= this.refreshMs ? 'off' : 'brief'
    return { from: Math.min(from, until), until, kind }
  }

  /** Whether drift or a step of the engine's clock would delay work that is due before the next list. */
  #isLate(nowMs: number): boolean {
    const { lister } = this.host
    const alarm = this.#alarm
    if (alarm === undefined || alarm.dueAt > nowMs + this.refreshMs) return false
    return alarm.localAt + lister.offsetMs > Math.max(alarm.dueAt, nowMs) + MAX_POLL_MS
  }
}

/** Whether a write stores a new timing that will never run. A one-off row that has run is healthy. */
function startsWithoutTicks(before: History | undefined, after: History): boolean {
  const timing = timingOf(after)
  if (after.nextTick !== null || isManual(timing) || after.runs[0]?.outcome === 'running')
    return false
  return before === undefined || !isSameTiming(offOf(before)?.timing ?? timingOf(before), timing)
}
