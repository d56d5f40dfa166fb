// A settings form shows these messages to end users. The CLI puts "--" before them.
import { formatValue } from '../../core/options/validation.ts'
import { fieldsOf, parsePattern } from './cron-pattern.ts'
import { hasMatch } from './cron-search.ts'

const FORMAT = 'write minute, hour, day, month and weekday, such as "30 9 * * *" for 09:30 daily'
export const USE_INTERVAL = 'use a fixed interval instead'

interface Field {
  readonly name: string
  readonly values: string
  readonly maxStep: number
  /** An example of a range that wraps around. */
  readonly wrapped?: string
}

const FIELDS: readonly Field[] = [
  { name: 'second', values: '0 to 59', maxStep: 60, wrapped: '50-59,0-10' },
  { name: 'minute', values: '0 to 59', maxStep: 60, wrapped: '50-59,0-10' },
  { name: 'hour', values: '0 to 23', maxStep: 24, wrapped: '22-23,0-6' },
  { name: 'day', values: '1 to 31', maxStep: 31, wrapped: '25-31,1-5' },
  { name: 'month', values: '1 to 12 or JAN to DEC', maxStep: 12, wrapped: 'NOV-DEC,JAN-FEB' },
  { name: 'weekday', values: '0 to 7 or SUN to SAT', maxStep: 7, wrapped: 'FRI-SAT,SUN-MON' },
  { name: 'year', values: '1970 to 9999', maxStep: 10_000 },
]

/** A pattern, its correction and its description. Most would be blamed on another field. */
const TYPOS: readonly (readonly [RegExp, string, string])[] = [
  [/ #.*/, '', 'it ends with a comment'],
  [/ ?([,/-]) ?/g, '$1', 'a space splits a list, range or step'],
  [/,(?= |$)/g, '', 'a list ends with a comma'],
  [/\\/g, '', 'it contains a backslash'],
  [/[–—−]/g, '-', 'a range needs a plain hyphen'],
  [/([a-z]{3})(?!l\b)[a-z]+/gi, '$1', 'names have three letters'],
]

export function invalidZone(timezone: string): RangeError {
  const got = quote(timezone)
  return new RangeError(`timezone must be a time zone name such as "Europe/Berlin", got ${got}.`)
}

/** `cron` is `text` or its translation. Advice that only a developer can follow is the `cause`. */
export function invalidCron(text: string, cron: string): RangeError {
  const reason = explainTypo(text) ?? explain(text, cron)
  const message = `cron must be a cron expression, got ${quote(text)}: ${reason}.`
  if (!reason.endsWith(USE_INTERVAL)) return new RangeError(message)
  return new RangeError(message, { cause: new Error('For a fixed interval, pass everyMs.') })
}

function explainTypo(text: string): string | undefined {
  const typed = fieldsOf(text).join(' ')
  for (const [pattern, correction, cause] of TYPOS) {
    const meant = typed.replace(pattern, correction)
    if (meant !== typed && hasMatch(parsePattern(meant))) return `${cause}; write ${quote(meant)}`
  }
  return undefined
}

function explain(text: string, cron: string): string {
  if (/^\s*(CRON_)?TZ=/i.test(cron)) return 'it starts with a time zone; set the zone separately'
  if (/^\s*(@every|rate\()/i.test(cron)) return `this notation is not supported; ${USE_INTERVAL}`
  if (/^\s*@/.test(cron)) return 'the shortcuts are @hourly, @daily, @weekly, @monthly and @yearly'
  if (/\d:\d/.test(cron)) return `a time cannot have a colon; ${FORMAT}`
  const texts = fieldsOf(cron)
  if (texts.length < 5) return `it has too few fields; ${FORMAT}`
  if (texts.length > 7) return `it has too many fields; ${FORMAT}`
  if (/^\s*[a-z]{2}/i.test(cron)) return `it starts with a word; ${FORMAT}`
  const all = texts.length === 5 ? ['0', ...texts] : texts
  const reason = all.map(explainField).find((each) => each !== undefined)
  if (reason === undefined) return 'it matches no date; choose a day that occurs in that month'
  return texts.length === 5 || cron !== text ? reason : `with seconds first, ${reason}`
}

function explainField(text: string, at: number): string | undefined {
  const isValid = (value: string): boolean =>
    hasMatch(parsePattern(FIELDS.map((_, each) => (each === at ? value : '*')).join(' ')))
  if (isValid(text)) return undefined
  const { name, values, maxStep, wrapped } = FIELDS[at] as Field
  const item = [...new Set(text.split(','))].find((each) => !isValid(each)) || text
  const subject = `the ${name} ${quote(item)}`
  const step = Number(/\/(\d+)$/.exec(item)?.[1])
  if (step > maxStep) return `${subject} has a step above ${maxStep}; ${USE_INTERVAL}`
  if (isValid(item.replace(/(\w+)-(\w+)/, '$2-$1'))) {
    const split = wrapped ? `, or split it as in "${wrapped}"` : ''
    return `${subject} runs backwards; put the earlier value first${split}`
  }
  const other = Number.isNaN(step) ? '* for any' : 'a step such as "*/2"'
  return `${subject} is not valid; use ${values}, or ${other}`
}

/** Escape sequences can make a value several times as long. */
function quote(text: string): string {
  return formatValue(text).replace(/^(.{80}).{2,}/u, '$1…"')
}
