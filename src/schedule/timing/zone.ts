import { CronDate } from 'croner'
import { DAY_MS, startOfDay } from './cron-pattern.ts'

/** A change of the offset from UTC. If there is none, `at` is `Infinity`. */
interface Transition {
  readonly at: number
  readonly beforeMs: number
  readonly afterMs: number
}

const NO_TRANSITION: Transition = { at: Number.POSITIVE_INFINITY, beforeMs: 0, afterMs: 0 }

/** The offsets of a time zone. Each lookup is a slow call to `Intl`, except in UTC. */
export class Zone {
  readonly #name: string
  #latest = NO_TRANSITION

  /** Throws if the zone is unknown. */
  constructor(name: string) {
    // Croner keeps a formatter for each spelling forever.
    this.#name = name.replace(/[A-Z]+/g, (letters) => letters.toLowerCase())
    this.#offsetMs(0)
  }

  /**
   * The transition within a day of the whole second `time`; no zone has two that close. Offsets are
   * less than a day, so `time` can also be a local time.
   */
  transitionNear(time: number): Transition {
    if (Math.abs(time - this.#latest.at) <= DAY_MS) return this.#latest
    let [before, at] = [time - DAY_MS, time + DAY_MS]
    const [beforeMs, afterMs] = [this.#offsetMs(before), this.#offsetMs(at)]
    if (beforeMs === afterMs) return { at: Number.POSITIVE_INFINITY, beforeMs, afterMs }
    while (at - before > 1000) {
      const middle = probeBetween(before, at)
      if (this.#offsetMs(middle) === beforeMs) before = middle
      else at = middle
    }
    this.#latest = { at, beforeMs, afterMs }
    return this.#latest
  }

  #offsetMs(time: number): number {
    if (this.#name === 'utc') return 0
    const { year, month, day, hour, minute, second } = new CronDate(new Date(time), this.#name)
    return startOfDay(year, month, day) + ((hour * 60 + minute) * 60 + second) * 1000 - time
  }
}

/** Clocks nearly always change on the hour or half hour, so trying those first halves the lookups. */
function probeBetween(start: number, end: number): number {
  const halfHourMs = 1_800_000
  const middle = Math.floor((start + end) / 2000) * 1000
  const rounded = Math.round(middle / halfHourMs) * halfHourMs
  if (start < rounded && rounded < end) return rounded
  return end % halfHourMs === 0 ? end - 1000 : middle
}
