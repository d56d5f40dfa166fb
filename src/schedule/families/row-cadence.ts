import type { Timer } from '../../core/contract/clock.ts'
import type { History } from '../../core/jobs/history.ts'
import { MAX_MS } from '../../core/options/options.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { Step } from '../claiming/source.ts'
import type { Cadence, Priority, Rest } from '../loop/cadence.ts'
import { MAX_POLL_MS, MAX_SLEEP_MS } from '../timing/intervals.ts'
import { isConfirmedSince, type RowView } from './listed-row.ts'
import type { Lister, ListTimes } from './lister.ts'
import type { RecordWatch } from './record-watch.ts'
import { SlotWait } from './slot-wait.ts'
import type { Slots } from './slots.ts'
import type { TimerQueue } from './timer-queue.ts'

export interface CadenceHost {
  readonly runtime: Runtime
  readonly lister: Lister
  readonly slots: Slots
  readonly timers: TimerQueue
  /** The row is off, and its record needs nothing more, so its loop can end. */
  onSettled(name: string): void
}

/** A rest whose next step is expected to start a run. */
type RestBeforeWork = Extract<Rest, { reason: 'not due' | 'contended' }>

type Wait =
  | { readonly phase: 'none' }
  | {
      readonly phase: 'sleeping'
      readonly rest: Rest
      readonly localSince: number
      readonly timer: Timer
    }
  /** Work is due, and waits for a list and then for a slot. */
  | { readonly phase: 'due'; readonly rest: RestBeforeWork; readonly wake: () => void }
  /** The engine could not serve a step, which is repeated with the first list after `list`. */
  | { readonly phase: 'outage'; readonly list: ListTimes | undefined; readonly wake: () => void }

const NONE: Wait = { phase: 'none' }

/**
 * What the job of a row waits for between two steps: a timer, a list and a slot. It holds no lock
 * meanwhile, so any other process can take the work.
 */
export class RowCadence implements Cadence {
  /** The write is checked a minute later anyway, so this saves one read for each row's tick. */
  readonly readsAfterSuccess = false
  readonly #host: CadenceHost
  readonly #name: string
  readonly #row: RowView
  readonly #watch: RecordWatch
  #wait: Wait = NONE
  /** From the request of a slot until its release. */
  #slot: SlotWait | undefined

  constructor(host: CadenceHost, name: string, row: RowView, watch: RecordWatch) {
    this.#host = host
    this.#name = name
    this.#row = row
    this.#watch = watch
  }

  get hasSlot(): boolean {
    return this.#slot?.isGranted === true
  }

  /** Thousands of rows that only read or register must not delay a tick. */
  get priority(): Priority {
    return this.hasSlot ? 'blocking' : 'background'
  }

  get rereadsSoon(): boolean {
    return this.#watch.hasUncheckedWrite
  }

  holdMs(step: Step): number {
    return this.#watch.holdMs(step)
  }

  endStep(): void {
    this.#releaseSlot()
  }

  startRest(rest: Rest, wake: () => void): void {
    if (rest.reason === 'outage') {
      this.#wait = { phase: 'outage', list: this.#host.lister.latest, wake }
      this.advance()
    } else if (rest.reason === 'no work' && this.#row.state.phase === 'off' && !this.rereadsSoon) {
      this.#host.onSettled(this.#name)
    } else {
      this.#sleep(rest, wake)
    }
  }

  endRest(): void {
    if (this.#wait.phase === 'sleeping') this.#wait.timer.cancel()
    this.#wait = NONE
  }

  /** Asks for what the job still lacks, or else wakes it. Call it when a list has been applied. */
  advance(): void {
    const wait = this.#wait
    const { lister } = this.#host
    if (wait.phase === 'due') this.#advanceWork(wait.rest, wait.wake)
    if (wait.phase !== 'outage') return
    // Thousands of rows must not poll a failing engine, so the list does that for all of them. They
    // take no slot, or an edit or a lost record would not be stored until a backlog had drained.
    if (lister.latest === wait.list) lister.demandNext()
    else wait.wake()
  }

  /**
   * Whether the timer would fire late for work that is due before the next list. A daily row sleeps
   * for 24 hours on the local clock, while the engine's clock drifts or is set forward.
   */
  isOversleeping({ beganAt }: ListTimes): boolean {
    const wait = this.#wait
    if (wait.phase !== 'sleeping' || wait.rest.reason !== 'not due') return false
    const { dueAt, delayMs } = wait.rest
    if (dueAt > beganAt + this.#row.settings.refreshMs) return false
    const firesAt = wait.localSince + delayMs + this.#host.lister.offsetMs
    return firesAt > Math.max(dueAt, beganAt) + MAX_POLL_MS
  }

  /** A tick that `history` lists as skipped because this row was waiting for a slot. */
  findTickLostToSlots(history: History, nowMs: number): number | undefined {
    return this.#slot?.findLostTick(history, this.#row.settings.startDeadlineMs, nowMs)
  }

  #sleep(rest: Rest, wake: () => void): void {
    const { runtime, timers } = this.#host
    // Even an idle row takes a step after 25 days, which keeps its record from expiring.
    const limitMs = this.rereadsSoon ? MAX_SLEEP_MS : MAX_MS
    const sleepMs = rest.reason === 'no work' ? limitMs : Math.min(rest.delayMs, limitMs)
    const onTimer = (): void => {
      const precedesWork = rest.reason === 'not due' || rest.reason === 'contended'
      // A step that only reads needs neither a list nor a slot.
      if (!precedesWork || sleepMs < rest.delayMs) return wake()
      this.#wait = { phase: 'due', rest, wake }
      this.advance()
    }
    const timer = timers.setTimer(onTimer, sleepMs)
    this.#wait = { phase: 'sleeping', rest, localSince: runtime.clock.now(), timer }
  }

  #advanceWork(rest: RestBeforeWork, wake: () => void): void {
    const { phase } = this.#row.state
    if (rest.reason === 'not due' && !isConfirmedSince(this.#row, rest.dueAt)) {
      this.#releaseSlot()
      this.#host.lister.demand(rest.dueAt)
    } else if (phase !== 'on' && phase !== 'off') {
      // Contended work has had its list, but a later one lacked the row or its timing.
      this.#releaseSlot()
    } else if (this.hasSlot || phase === 'off') {
      wake()
    } else if (this.#slot === undefined) {
      this.#requestSlot(rest)
    }
  }

  /**
   * If the job is woken for another reason, the request stays in the queue, so that the row keeps
   * its position. A slot that arrives while no work is waiting is passed on.
   */
  #requestSlot(rest: RestBeforeWork): void {
    const { runtime, lister, slots } = this.#host
    const nowMs = runtime.clock.now() + lister.offsetMs
    const slot = new SlotWait(slots, this.#row.settings.ticks, nowMs)
    this.#slot = slot
    // Work that has found its mutex unavailable goes to the back, or it could starve the others.
    slots.request(rest.reason === 'not due' ? rest.dueAt : nowMs, () => {
      slot.onGranted()
      if (this.#wait.phase === 'due') this.advance()
      else this.#releaseSlot()
    })
  }

  #releaseSlot(): void {
    if (!this.hasSlot) return
    this.#slot = undefined
    this.#host.slots.release()
  }
}
