import type { CronPattern } from 'croner'
import { parseFields } from './cron-parser.ts'

export const DAY_MS = 86_400_000

const YEARS = 10_000

/** In a weekday's mask. The five lower bits stand for `#1` to `#5`. */
const LAST_IN_MONTH = 32

export function fieldsOf(cron: string): string[] {
  return cron.trim().split(/\s+/)
}

/** Unlike `Date.UTC`, it does not read the year 99 as 1999. */
export function startOfDay(year: number, month: number, day: number): number {
  return new Date(0).setUTCFullYear(year, month, day)
}

/** Returns `undefined` if the syntax is invalid. */
export function parsePattern(cron: string): Pattern | undefined {
  try {
    return new Pattern(cron)
  } catch {
    return undefined
  }
}

/**
 * The local times that an expression matches, written as if they were UTC. Croner only parses it,
 * because croner's search cannot be limited and can visit every minute of centuries.
 */
export class Pattern {
  /** Whether the second, minute and hour have no wildcard or step. */
  readonly isFixedTime: boolean
  readonly runsPerDay: number
  readonly #fields: CronPattern
  readonly #years: Uint8Array | undefined

  constructor(cron: string) {
    const texts = fieldsOf(cron)
    this.#years = texts.length === 7 ? parseYears(texts.pop() as string) : undefined
    this.#fields = parseFields(texts)
    const { second, minute, hour, isFixedTime } = this.#fields
    this.isFixedTime = isFixedTime
    this.runsPerDay = [second, minute, hour].reduce(
      (runs, field) => runs * field.filter(Boolean).length,
      1,
    )
  }

  get hasEveryDay(): boolean {
    return this.#fields.day.every(Boolean)
  }

  /** In each of the five weeks of a month, which are the low bits. */
  get hasEveryWeekday(): boolean {
    return this.#fields.dayOfWeek.every((weeks) => (weeks & 0b11111) === 0b11111)
  }

  /** The first matching year from `year` on. A wildcard ends with 2999. */
  firstYear(year: number): number | undefined {
    if (this.#years === undefined) return year < 3000 ? year : undefined
    const found = this.#years.indexOf(1, Math.max(0, year))
    return found < 0 ? undefined : found
  }

  /** The first match in `year` from the whole second `from` on. */
  firstMatch(year: number, from: number): number | undefined {
    // A step that starts beyond its range, such as "60/1", leaves its field empty.
    if (this.runsPerDay === 0) return undefined
    const date = new Date(from)
    for (let month = date.getUTCFullYear() < year ? 0 : date.getUTCMonth(); month < 12; month++) {
      if (!this.#fields.month[month]) continue
      const start = startOfDay(year, month, 1)
      const lastDay = (startOfDay(year, month + 1, 1) - start) / DAY_MS
      const firstWeekday = new Date(start).getUTCDay()
      for (let day = Math.max(0, Math.floor((from - start) / DAY_MS)); day < lastDay; day++) {
        if (!this.#matchesDay(day + 1, (firstWeekday + day) % 7, lastDay)) continue
        const midnight = start + day * DAY_MS
        const second = this.#firstSecond((from - midnight) / 1000)
        if (second !== undefined) return midnight + second * 1000
      }
    }
    return undefined
  }

  #firstSecond(from: number): number | undefined {
    const { hour, minute, second } = this.#fields
    for (let at = Math.max(0, Math.floor(from / 60)); at < 24 * 60; at++) {
      if (!hour[Math.floor(at / 60)] || !minute[at % 60]) continue
      const found = second.indexOf(1, Math.max(0, from - at * 60))
      if (found >= 0) return at * 60 + found
    }
    return undefined
  }

  #matchesDay(day: number, weekday: number, lastDay: number): boolean {
    const fields = this.#fields
    const isDay =
      fields.day[day - 1] === 1 ||
      (fields.lastDayOfMonth && day === lastDay) ||
      this.#isNearestWeekday(day, weekday, lastDay)
    const week = (1 << Math.floor((day - 1) / 7)) | (day + 7 > lastDay ? LAST_IN_MONTH : 0)
    const isWeekday = ((fields.dayOfWeek[weekday] as number) & week) !== 0
    const needsBoth = fields.useAndLogic || fields.starDOM || fields.starDOW
    return needsBoth ? isDay && isWeekday : isDay || isWeekday
  }

  /** `W` moves a Saturday to Friday and a Sunday to Monday, but never to another month. */
  #isNearestWeekday(day: number, weekday: number, lastDay: number): boolean {
    if (weekday === 0 || weekday === 6) return false
    const { nearestWeekdays, lastWeekday } = this.#fields
    const hasW = (each: number): boolean =>
      each <= lastDay && (nearestWeekdays[each - 1] === 1 || (lastWeekday && each === lastDay))
    if (hasW(day)) return true
    if (weekday === 1) return hasW(day - 1) || (day === 3 && hasW(1))
    return weekday === 5 && (hasW(day + 1) || (day + 2 === lastDay && hasW(lastDay)))
  }
}

/** Accepts what croner 11.0 did. Croner needs eight times the memory, and is slow for a list of wide ranges. */
function parseYears(field: string): Uint8Array | undefined {
  if (field === '*' || field === '?') return undefined
  const years = new Uint8Array(YEARS)
  for (const item of field.split(',')) {
    const match = /^(?=.)(?:[*?]?|(\d+)(?:-(\d+))?)(?:\/(\d+))?$/.exec(item)
    const [, from, to, every] = match ?? []
    const isOpen = from === undefined || (to === undefined && every !== undefined)
    const [first, step] = [Number(from ?? 0), Number(every ?? 1)]
    const last = isOpen ? YEARS - 1 : Number(to ?? from)
    const fits = isOpen || (first > 0 && first <= last && last - ((last - first) % step) < YEARS)
    if (!match || !fits || step < 1 || step > YEARS) throw new RangeError('Invalid year.')
    if (step === 1) years.fill(1, first, last + 1)
    else for (let year = first; year <= last; year += step) years[year] = 1
  }
  return years
}
