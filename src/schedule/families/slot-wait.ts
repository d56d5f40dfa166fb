import type { History } from '../../core/jobs/history.ts'
import type { Ticks } from '../timing/ticks.ts'
import type { Slots } from './slots.ts'

/** One row's wait for a slot, which tells whether a skipped tick is due to `concurrency`. */
export class SlotWait {
  readonly #slots: Slots
  /** Those of the work that is waiting, even if the row is edited meanwhile. */
  readonly #ticks: Ticks
  /** On the engine's clock. */
  readonly #startedAt: number
  readonly #fullMsAtStart: number
  /** Set when the slot is granted. */
  #fullMsAtEnd: number | undefined

  constructor(slots: Slots, ticks: Ticks, startedAt: number) {
    this.#slots = slots
    this.#ticks = ticks
    this.#startedAt = startedAt
    this.#fullMsAtStart = slots.fullMs
  }

  get isGranted(): boolean {
    return this.#fullMsAtEnd !== undefined
  }

  onGranted(): void {
    this.#fullMsAtEnd = this.#slots.fullMs
  }

  /** A skipped tick that could still have started when the wait began. */
  findLostTick({ skipped }: History, startDeadlineMs: number, nowMs: number): number | undefined {
    const fullMs = (this.#fullMsAtEnd ?? this.#slots.fullMs) - this.#fullMsAtStart
    // The rest of the time was spent on `list` or the engine, which more slots would not speed up.
    if (fullMs <= (nowMs - this.#startedAt) / 2) return undefined
    const latest = skipped.find(({ reason }) => reason === 'missed' || reason === 'late')
    if (latest === undefined) return undefined
    const { to, reason } = latest
    const expiredAt = reason === 'late' ? to + startDeadlineMs : this.#ticks.after(to)
    return this.#startedAt < expiredAt && expiredAt <= nowMs ? to : undefined
  }
}
