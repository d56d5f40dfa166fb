/**
 * Parses a cron expression as croner 11.0 did. Histories and users' tables store the text, and two
 * releases read it during a deployment, so neither its meaning nor what is valid may change.
 */
import { CronPattern } from 'croner'
import { FIELDS, type Field } from './cron-fields.ts'
import { WEEKDAYS } from './weeks.ts'

// By default, "30 2,14 * * *" would run twice or not at all when daylight saving time changes.
const OPTIONS = { fixedTimeRule: 'no-wildcard', sloppyRanges: true } as const

/** Croner's names for the fields. */
const KEYS = ['second', 'minute', 'hour', 'day', 'month', 'dayOfWeek'] as const

const RANGE_WITH_STEP = /^(\d+|[a-z]{3})-(\d+)\/(\d+)(.*)$/i
const OPEN_STEP = /^(\d+)\/(\d+)(.*)$/

/** The week of a step that matches nothing, as in `7/2#1`. Only its characters are checked. */
const UNUSED_WEEK = new RegExp(`^(L|#([\\d/L*?]|[*?](${WEEKDAYS.join('|')})(?!\\d))+)$`, 'i')

type Texts = [
  second: string,
  minute: string,
  hour: string,
  day: string,
  month: string,
  weekday: string,
]

/** Takes a shortcut such as `@daily`, or the fields without the year. Throws if they are invalid. */
export function parseFields(fields: readonly string[]): CronPattern {
  const texts = fields.length === 5 ? ['0', ...fields] : [...fields]
  if (texts.length !== 6) return new CronPattern(texts.join(' '), undefined, OPTIONS)
  const [second, minute, hour, day, month, signedWeekday] = texts as Texts
  const weekday = signedWeekday.replace(/^\+/, '')
  if (/,LW|LW,/i.test(day)) throw new RangeError('LW cannot be in a list.')
  if (weekday.includes('+')) throw new RangeError('A plus must come first.')

  const lists = [second, minute, hour, day, month, weekday].map((text, at) =>
    translateList(text, FIELDS[at] as Field),
  )
  if (lists.includes('')) throw new RangeError('A value is missing.')
  // Croner has no notation for a field that matches nothing.
  const pattern = new CronPattern(lists.map((list) => list ?? '*').join(' '), undefined, OPTIONS)
  for (const [at, key] of KEYS.entries()) if (lists[at] === undefined) pattern[key].fill(0)

  // These depend on the text as it was written. Croner would also take "*,5" for a wildcard.
  pattern.isFixedTime = !/[*?/]/.test(second + minute + hour)
  pattern.starDOM = /^(L,)*[*?](,L)*$/i.test(day)
  pattern.starDOW = weekday === '*' || weekday === '?'
  pattern.useAndLogic = weekday !== signedWeekday
  return pattern
}

/** Returns `undefined` if the list matches nothing. Invalid items stay invalid. */
function translateList(list: string, field: Field): string | undefined {
  if (!/[-/]/.test(list)) return list
  const items = list.split(',').filter((item) => !isEmptyStep(item, field))
  if (items.length === 0) return undefined
  // SUN-SUN is the whole week. Croner would read it as Sunday.
  return items.map((item) => endAtLastValue(item, field).replace(/^sun-sun/i, '0-SUN')).join(',')
}

/** A step that starts beyond its field. Croner would refuse `60/5`, and read `7/2` as Sunday. */
function isEmptyStep(item: string, { name, first = 0, maxStep }: Field): boolean {
  const [, from, every, week = ''] = OPEN_STEP.exec(item) ?? []
  const isValidStep = Number(every) >= 1 && Number(every) <= maxStep
  const isValidWeek = week === '' || (name === 'weekday' && UNUSED_WEEK.test(week))
  return Number(from) >= first + maxStep && isValidStep && isValidWeek
}

/** Turns `1-60/2` into `1-59/2`, because croner would refuse an end that the step never reaches. */
function endAtLastValue(item: string, { first = 0, names = [] }: Field): string {
  const [, from, to, every, week] = RANGE_WITH_STEP.exec(item) ?? []
  if (from === undefined) return item
  const start = /\d/.test(from) ? Number(from) : first + names.indexOf(from.toUpperCase())
  const [end, step] = [Number(to), Number(every)]
  if (start > end || step === 0) return item
  return `${from}-${end - ((end - start) % step)}/${every}${week}`
}
