import { sleep } from '../core/contract/clock.ts'
import { type History, offOf } from '../core/jobs/history.ts'
import { MAX_MS } from '../core/options/options.ts'
import type { Runtime } from '../core/runtime/runtime.ts'
import { untilAborted } from '../core/util/abort.ts'
import { MAX_POLL_MS, MAX_SLEEP_MS } from './intervals.ts'
import type { Lister, ListTimes } from './lister.ts'
import type { FamilySettings, ScheduleRow, ScheduleSettings } from './options.ts'
import type { RecordObserver } from './record.ts'
import { type Absence, isOffByMistake, type RowView } from './row-plan.ts'
import type { Slots } from './slots.ts'
import { isSameTiming, type Ticks } from './ticks.ts'
import { differingListsWarning } from './warnings.ts'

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
  seenAt: number
  absence: Absence
  #slot: 'none' | 'requested' | 'held' = 'none'
  /** While the job sleeps: when its work is due, on the engine's clock and on the local one. */
  #alarm: { readonly dueAt: number; readonly localAt: number } | undefined
  /** Set while the job waits for a list or a slot. */
  #resume: (() => void) | undefined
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

  get hasSlot(): boolean {
    return this.#slot === 'held'
  }

  /** Whether a recent write has yet to be checked. */
  get isWatching(): boolean {
    return this.host.runtime.clock.now() < this.#watchUntil
  }

  /** Applies a list. Returns whether the job has to plan again. */
  update(listing: Listing, { previous, latest, followsGap }: ListTimes): boolean {
    const { phase: before, settings, absence } = this
    const wasAbsent = before === 'missing' || before === 'off'
    const isOff = listing.phase === 'off' || (before === 'off' && listing.phase !== 'on')
    if (isOff || listing.phase === 'missing') {
      this.absence = this.#absence(wasAbsent ? absence.from : latest, latest, isOff)
      this.phase = this.absence.isOff ? 'off' : 'missing'
    } else {
      this.phase = listing.phase
      if (wasAbsent || followsGap) this.seenAt = latest
      if (before === 'off') this.addedAt = absence.until
    }
    const isEdited =
      listing.phase === 'on' && !isSameTiming(settings.ticks.timing, listing.ticks.timing)
    if (isEdited) this.changedAt = previous
    if (listing.phase === 'on') [settings.ticks, this.data] = [listing.ticks, listing.data]
    this.listedAt = this.phase === 'on' || this.phase === 'off' ? latest : -1
    this.#resume?.()
    return isEdited || (before === 'off') !== (this.phase === 'off') || this.#isLate(latest)
  }

  onLoss(): void {
    this.host.onLoss()
  }

  /**
   * A failover loses recent writes, so each is checked once. A new timing is checked twice, which
   * is enough to find and end the dispute of any `schedule` that has the old one.
   */
  onWrite(before: History | undefined, after: History): void {
    const { runtime } = this.host
    const checks = before && !isSameTiming(before.schedule, after.schedule) ? 2 : 1
    const until = runtime.clock.now() + (checks - 0.5) * MAX_SLEEP_MS
    this.#watchUntil = Math.max(this.#watchUntil, until)
    if (isOffByMistake(before, this) && !offOf(after)) {
      runtime.warn(differingListsWarning(this.family, this.name))
    }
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

  releaseSlot(): void {
    if (!this.hasSlot) return
    this.#slot = 'none'
    this.host.slots.release()
  }

  async #waitForTurn(dueAt: number, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      if (this.listedAt < dueAt) {
        this.releaseSlot()
        this.host.lister.demand(dueAt)
      } else if (this.hasSlot || this.phase === 'off') break
      else if (this.#slot === 'none') this.#requestSlot(dueAt)
      await untilAborted(signal, new Promise<void>((resolve) => (this.#resume = resolve)))
    }
    this.#resume = undefined
  }

  /** The request outlasts an interrupted wait, so that a row never has two. */
  #requestSlot(dueAt: number): void {
    this.#slot = 'requested'
    this.host.slots.request(dueAt, () => {
      this.#slot = 'held'
      if (this.#resume) this.#resume()
      else this.releaseSlot()
    })
  }

  #absence(from: number, until: number, isOff = false): Absence {
    const hasLasted = until - from >= this.host.settings.refreshMs
    return { from: Math.min(from, until), until, isOff: isOff || hasLasted }
  }

  /** Whether drift or a step of the engine's clock would delay work that is due before the next list. */
  #isLate(nowMs: number): boolean {
    const { lister, settings } = this.host
    const alarm = this.#alarm
    if (alarm === undefined || alarm.dueAt > nowMs + settings.refreshMs) return false
    return alarm.localAt + lister.offsetMs > Math.max(alarm.dueAt, nowMs) + MAX_POLL_MS
  }
}
