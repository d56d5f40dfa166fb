import { type History, isManual, offOf, timingOf } from '../../core/jobs/history.ts'
import type { Reading } from '../claiming/record.ts'
import type { ClaimerState, JobSource, Step } from '../claiming/source.ts'
import type { FamilySettings, ScheduleRow } from '../options/options.ts'
import type { Plan } from '../planning/plan.ts'
import { clockStepWarning, noTickWarning, zoneRulesWarning } from '../reporting/warnings.ts'
import { isSameTiming } from '../timing/ticks.ts'
import { findDroppedWork } from './dropped-work.ts'
import type { FamilyControls } from './family-controls.ts'
import { ListedRow, type Listing } from './listed-row.ts'
import type { ListTimes } from './lister.ts'
import { RecordWatch, type WatchHost } from './record-watch.ts'
import { type CadenceHost, RowCadence } from './row-cadence.ts'
import { planRow } from './row-plan.ts'
import { isOffByMistake } from './row-switch.ts'
import {
  differingListsWarning,
  droppedWorkWarning,
  limitedPerFamily,
  skippedForSlotWarning,
} from './warnings.ts'

/** What the rows of one `scheduleEach` share. */
export interface RowHost extends WatchHost, CadenceHost {
  readonly controls: Pick<FamilyControls, 'isDeferred' | 'resumedAt'>
}

/** A row as the source of a job. It connects the three parts that hold the row's state. */
export class Row implements JobSource {
  readonly name: string
  readonly id: ScheduleRow['id']
  readonly listed: ListedRow
  readonly watch: RecordWatch
  readonly cadence: RowCadence
  readonly #host: RowHost

  constructor(host: RowHost, name: string, id: ScheduleRow['id'], list: ListTimes) {
    this.name = name
    this.id = id
    this.listed = new ListedRow(host.settings, list)
    this.watch = new RecordWatch(host)
    this.cadence = new RowCadence(host, name, this.listed, this.watch)
    this.#host = host
  }

  get settings(): FamilySettings {
    return this.listed.settings
  }

  get subject(): string {
    return this.settings.family
  }

  /** If an operator has retired the job of a deleted tenant, restoring its record would undo that. */
  get wantsRecord(): boolean {
    return this.listed.state.phase !== 'off'
  }

  /** Applies a list. Returns whether the job has to plan again. */
  update(listing: Listing, list: ListTimes): boolean {
    const needsPlan = this.listed.update(listing, list) || this.cadence.isOversleeping(list)
    if (!needsPlan) this.cadence.advance()
    return needsPlan
  }

  onRead(reading: Reading): void {
    const { stored, nowMs } = reading
    this.watch.onRead(reading)
    // Another process may have recorded the skip, without having waited itself.
    if (stored) this.#warnOfLostTick(stored, nowMs)
    const { ticks } = this.settings
    const warning =
      clockStepWarning(this.name, ticks, reading) ?? zoneRulesWarning(this.name, ticks, reading)
    if (warning) this.#host.runtime.warn({ ...warning, subject: this.subject })
  }

  plan(stored: History | undefined, state: ClaimerState): Plan {
    const local = { scheduledAt: this.listed.responsibleSince, ...state }
    // A claim reads the controls first, so a deferral also voids the slots that have been granted.
    const { isDeferred, resumedAt } = this.#host.controls
    const hasSlot = this.cadence.hasSlot && !isDeferred
    const plan = planRow(stored, { row: this.listed, local, hasSlot, resumedAt })
    this.watch.onPlan(plan)
    return plan
  }

  mayStore(step: Step): boolean {
    this.watch.onLocked()
    return this.watch.mayStore(step)
  }

  onWrite(before: History | undefined, after: History, nowMs: number): void {
    const { runtime, controls } = this.#host
    const { family } = this.settings
    this.watch.onWrite(before, after)
    if (before && isOffByMistake(before, this.listed) && !offOf(after)) {
      runtime.warn(differingListsWarning(family, this.name))
    }
    if (startsWithoutTicks(before, after)) {
      runtime.warn(limitedPerFamily(family, noTickWarning(this.name, timingOf(after))))
    }
    this.#warnOfLostTick(after, nowMs)
    if (before === undefined) return
    const deferredUntil = controls.isDeferred ? nowMs : controls.resumedAt
    for (const work of findDroppedWork({ before, after, deferredUntil }, this.listed)) {
      runtime.warn(droppedWorkWarning(family, this.name, work))
    }
  }

  #warnOfLostTick(history: History, nowMs: number): void {
    const tick = this.cadence.findTickLostToSlots(history, nowMs)
    if (tick === undefined) return
    this.#host.runtime.warn(skippedForSlotWarning(this.settings, this.name, tick))
  }
}

/** Whether a write stores a new timing that will never run. A one-off row that has run is healthy. */
function startsWithoutTicks(before: History | undefined, after: History): boolean {
  const timing = timingOf(after)
  if (after.nextTick !== null || isManual(timing) || after.runs[0]?.outcome === 'running')
    return false
  return before === undefined || !isSameTiming(offOf(before)?.timing ?? timingOf(before), timing)
}
