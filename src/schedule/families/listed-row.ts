import type { FamilySettings, ScheduleRow } from '../options/options.ts'
import { isSameTiming, type Ticks } from '../timing/ticks.ts'
import type { ListTimes } from './lister.ts'

/** What one list says about a row. `off` is a row without a timing. */
export type Listing =
  | { readonly phase: 'on'; readonly ticks: Ticks; readonly data: ScheduleRow }
  | { readonly phase: 'off' | 'missing' | 'invalid' }

export type RowState =
  /** `confirmedAt` is when the latest list began. The row's later ticks wait for another list. */
  | { readonly phase: 'on' | 'off'; readonly confirmedAt: number }
  /** Nothing starts in these phases. A row is `new` only until its first list is applied. */
  | { readonly phase: 'new' | 'missing' | 'invalid'; readonly confirmedAt?: undefined }

/** Consecutive lists in which a row was not on, given by when the first and the last began. */
export interface Absence {
  readonly from: number
  readonly until: number
  /** The row's phase after the last of them. `unlisted` is `off` for a row that no list has had. */
  readonly phase: 'missing' | 'off' | 'invalid' | 'unlisted'
  /** Set if they are this process's first lists, so that it has not seen the row leave. */
  readonly isInitial?: true
  /** Set if the last of them had the row without a timing, so that no query has merely hidden it. */
  readonly isExplicit?: true
}

/** What the lists of this process have shown of a row. */
export interface RowView {
  readonly state: RowState
  /** Those of the family, with the ticks from the latest list in which the row was on. */
  readonly settings: FamilySettings
  /**
   * When the list began that preceded the one with a new valid timing. The edit was made later, so
   * the timing has no ticks up to this time.
   */
  readonly timingAppliesAfter: number
  /** If so, the timing may be of any age, and `timingAppliesAfter` is the call of `scheduleEach`. */
  readonly isTimingFromFirstList: boolean
  /** The latest absence. For a new row, it covers the lists from before the row appeared. */
  readonly absence: Absence
  /** Every list since this time has had the row, and no outage has left a gap between them. */
  readonly listedWithoutGapSince: number
}

/** Whether a list that began at `time` or later has shown the row to be on or off. */
export function isConfirmedSince({ state }: RowView, time: number): boolean {
  return state.confirmedAt !== undefined && state.confirmedAt >= time
}

/** Follows one row from list to list. docs/internals/scheduler.md has the table of its phases. */
export class ListedRow implements RowView {
  state: RowState = { phase: 'new' }
  settings: FamilySettings
  timingAppliesAfter: number
  isTimingFromFirstList = false
  absence: Absence
  listedWithoutGapSince: number
  /** The row may have been on since this time, so later ticks run even without `catchUp`. */
  responsibleSince: number
  /** From the latest list in which the row was on. */
  data: ScheduleRow | undefined

  /** `list` is the first one that has the row. */
  constructor(settings: FamilySettings, list: ListTimes) {
    this.settings = settings
    this.timingAppliesAfter = list.previousBeganAt
    this.responsibleSince = list.previousBeganAt
    this.listedWithoutGapSince = list.beganAt
    const absence = this.#absence('missing', list.scheduledAt, list.previousBeganAt, list)
    const phase = absence.phase === 'off' ? 'unlisted' : absence.phase
    this.absence = { ...absence, phase, isInitial: true }
  }

  /** Applies a list. Returns whether the row has been edited, or switched on or off. */
  update(listing: Listing, list: ListTimes): boolean {
    const wasOff = this.#isOff
    if (listing.phase === 'on') {
      const isEdited = !isSameTiming(this.settings.ticks.timing, listing.ticks.timing)
      if (isEdited) this.#markEdited(list)
      this.#markOn(listing.ticks, listing.data, list)
      return isEdited || wasOff
    }
    // Only a valid timing switches a row on again.
    if (listing.phase === 'off' || wasOff) this.#markAbsent('off', list)
    else if (listing.phase === 'missing') this.#markAbsent('missing', list)
    else this.#markInvalid(list)
    if (listing.phase === 'off') this.absence = { ...this.absence, isExplicit: true }
    return this.#isOff && !wasOff
  }

  get #isOff(): boolean {
    return this.state.phase === 'off'
  }

  get #isOffOrMissing(): boolean {
    return this.#isOff || this.state.phase === 'missing'
  }

  #markEdited({ previousBeganAt, scheduledAt }: ListTimes): void {
    this.timingAppliesAfter = previousBeganAt
    this.isTimingFromFirstList = previousBeganAt === scheduledAt && this.data === undefined
  }

  #markOn(ticks: Ticks, data: ScheduleRow, list: ListTimes): void {
    this.#markPresent(list)
    if (this.#isOff) this.responsibleSince = this.absence.until
    if (ticks !== this.settings.ticks) this.settings = { ...this.settings, ticks }
    this.data = data
    this.state = { phase: 'on', confirmedAt: list.beganAt }
  }

  #markInvalid(list: ListTimes): void {
    this.#markPresent(list)
    const continues = this.state.phase === 'invalid' || this.state.phase === 'new'
    const from = continues ? this.absence.from : list.beganAt
    this.absence = { from, until: list.beganAt, phase: 'invalid' }
    this.state = { phase: 'invalid' }
  }

  #markPresent({ beganAt, followsGap }: ListTimes): void {
    if (this.#isOffOrMissing || followsGap) this.listedWithoutGapSince = beganAt
  }

  #markAbsent(phase: 'off' | 'missing', list: ListTimes): void {
    const from = this.#isOffOrMissing ? this.absence.from : list.beganAt
    this.absence = this.#absence(phase, from, list.beganAt, list)
    this.state =
      this.absence.phase === 'off'
        ? { phase: 'off', confirmedAt: list.beganAt }
        : { phase: 'missing' }
  }

  /**
   * A missing row counts as off only after `refreshMs`. Suppose that an import deletes all rows and
   * inserts them again, and one list falls in between. Switching them off would skip their ticks.
   *
   * The time of a deferral does not count. An operator defers a family for a migration, during which
   * `list` can lack rows for much longer, and those rows must keep the ticks that wait.
   */
  #absence(phase: 'off' | 'missing', from: number, until: number, list: ListTimes): Absence {
    const hasLasted = until - Math.max(from, list.deferredUntil ?? from) >= this.settings.refreshMs
    // The engine's clock may have been set back since `from`.
    return { from: Math.min(from, until), until, phase: hasLasted ? 'off' : phase }
  }
}
