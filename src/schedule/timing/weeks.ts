/** Recognizes "0 9 1-7 * MON", which node-cron and others read as the first Monday of the month. */

export const WEEKDAYS: readonly string[] = ['SUN', 'MON', 'TUE', 'WED', 'THU', 'FRI', 'SAT', 'SUN']

/** Consecutive days of the month. */
export type DayRange = readonly [first: number, last: number]

/** A longer list of `#` is harder to read than the days with a `+`. */
const MAX_LISTED = 4

/** The ranges of a day field that consists of weeks. A step, even `/1`, shows another intent. */
export function parseWeeks(day: string): DayRange[] | undefined {
  const days = new Uint8Array(33)
  for (const item of day.split(',')) {
    const [, first, last = first] = /^(\d+)(?:-(\d+))?$/.exec(item) ?? []
    if (first === undefined) return undefined
    days.fill(1, Number(first), Number(last) + 1)
  }
  const ranges = [...days.join('').matchAll(/1+/g)].map(
    ({ index, 0: run }): DayRange => [index, index + run.length - 1],
  )
  return ranges.length > 0 && ranges.every(isWeeks) ? ranges : undefined
}

/** Whole weeks, or the last week of a month of any length. `1-31` stands for `*`. */
function isWeeks([first, last]: DayRange): boolean {
  if ((last - first + 1) % 7 === 0) return true
  return last === 31 && first > 1 && (first % 7 === 1 || (first >= 22 && first <= 25))
}

/** The same days, in a form that `parseWeeks` does not recognize. */
export function withSteps(ranges: readonly DayRange[]): string {
  return ranges.map(([first, last]) => `${first}-${last}/1`).join(',')
}

/** A weekday field such as `MON#1` for the dates that match both, if there is a short one. */
export function nthWeekdays(ranges: readonly DayRange[], weekday: string): string | undefined {
  if (ranges.some(([first]) => first % 7 !== 1)) return undefined
  const weeks = [1, 2, 3, 4, 5].filter((week) =>
    ranges.some(([first, last]) => first < week * 7 && week * 7 - 6 <= last),
  )
  const items = weekdayNames(weekday)?.flatMap((name) => weeks.map((week) => `${name}#${week}`))
  return items !== undefined && items.length <= MAX_LISTED ? items.join(',') : undefined
}

/** A weekday field such as `MONL`, if the days are an attempt at the last week of each month. */
export function lastWeekdays(ranges: readonly DayRange[], weekday: string): string | undefined {
  const isLastWeek = ranges.every(([first, last]) => first >= 22 && last > 28)
  return isLastWeek ? weekdayNames(weekday)?.join('L,').concat('L') : undefined
}

/** `undefined` unless the field is a list of single weekdays. */
function weekdayNames(weekday: string): string[] | undefined {
  const names = weekday.split(',').map((item) => {
    return /^\d$/.test(item) ? (WEEKDAYS[Number(item)] ?? item) : item.toUpperCase()
  })
  return names.every((name) => WEEKDAYS.includes(name)) ? [...new Set(names)] : undefined
}
