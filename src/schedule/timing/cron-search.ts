import { DAY_MS, type Pattern } from './cron-pattern.ts'
import { Zone } from './zone.ts'

/**
 * The time zone database lists individual transitions up to 2087, for Morocco. Later ones follow
 * annual rules, so years with the same calendar have the same ticks.
 */
const FIRST_REGULAR_YEAR = 2100

/** Later than any tick in any zone. */
const END = Date.UTC(10_000, 0, 2)

/** Whether the pattern matches any time since the Unix epoch. */
export function hasMatch(pattern: Pattern | undefined): boolean {
  return pattern !== undefined && Number.isFinite(new CronSearch(pattern, new Zone('UTC')).after(0))
}

/**
 * Finds ticks in bounded work: it passes a skipped or repeated hour in one step, and searches at
 * most the years before `FIRST_REGULAR_YEAR` and one year for each of the 14 calendars.
 */
export class CronSearch {
  readonly #pattern: Pattern
  readonly #zone: Zone
  /** The kinds of year that have no tick. Kept, because a bisection searches many times. */
  readonly #emptyYears = new Set<number>()
  /** No later year has a tick. */
  #lastYear = Number.POSITIVE_INFINITY

  constructor(pattern: Pattern, zone: Zone) {
    this.#pattern = pattern
    this.#zone = zone
  }

  /** The first tick after `time`, or `Infinity`. */
  after(time: number): number {
    if (time >= END) return Number.POSITIVE_INFINITY
    const start = Math.floor(time / 1000) * 1000 + 1000
    const { at, beforeMs, afterMs } = this.#zone.transitionNear(start)
    const { isFixedTime } = this.#pattern
    if (start > at) {
      // A fixed time does not run again in a repeated hour.
      const from = isFixedTime ? Math.max(start + afterMs, at + beforeMs) : start + afterMs
      return this.#first(from, start)
    }
    const tick = this.#first(start + beforeMs, start)
    const goesBackFirst = afterMs < beforeMs && at <= tick
    return goesBackFirst && !isFixedTime ? this.#first(at + afterMs, at) : tick
  }

  /** Searches from the local time `from`, which the clock shows at `start` or later. */
  #first(from: number, start: number): number {
    const partialYear = new Date(from).getUTCFullYear()
    let year = this.#pattern.firstYear(partialYear)
    for (; year !== undefined && year <= this.#lastYear; year = this.#pattern.firstYear(year + 1)) {
      const kind = kindOf(year)
      if (this.#emptyYears.has(kind)) continue
      const tick = this.#firstInYear(year, from, start)
      if (tick !== undefined) return tick
      if (year > partialYear) this.#emptyYears.add(kind)
    }
    this.#lastYear = Math.min(this.#lastYear, partialYear)
    return Number.POSITIVE_INFINITY
  }

  #firstInYear(year: number, from: number, start: number): number | undefined {
    const local = this.#pattern.firstMatch(year, from)
    if (local === undefined) return undefined
    const { at, beforeMs, afterMs } = this.#zone.transitionNear(local)
    if (start < at && local - beforeMs < at) return local - beforeMs
    if (local - afterMs >= at) return local - afterMs
    // The clock skips this time.
    return this.#pattern.isFixedTime ? at : this.#firstInYear(year, at + afterMs, start)
  }
}

/** Years of the same kind have the same ticks. */
function kindOf(year: number): number {
  if (year < FIRST_REGULAR_YEAR) return year
  const [january, march] = [Date.UTC(year, 0) / DAY_MS, Date.UTC(year, 2) / DAY_MS]
  // The weekdays of these two dates determine the calendar.
  return FIRST_REGULAR_YEAR + (january % 7) * 7 + (march % 7)
}
