/** The timings that `schedule` refuses, although they are valid. */
import { quote } from '../../core/contract/errors.ts'
import { isManual, type JobTiming } from '../../core/jobs/history.ts'
import { fieldsOf } from './cron-pattern.ts'
import { type Ambiguity, findAmbiguities } from './dialects.ts'
import { zoneFrom } from './zone-variable.ts'

/** Throws for a timing that probably does not mean what its author thinks. */
export function checkUnambiguous(timing: JobTiming, hasZone: boolean, job?: string): void {
  if (!('cron' in timing) || isManual(timing)) return
  const { cron, timezone } = timing
  const [found] = [...findAmbiguities(cron, timezone), ...(hasZone ? [] : missingZone(cron))]
  if (found === undefined) return
  const { reading, other, advice } = found
  const owner = job === undefined ? '' : ` of job ${quote(job)}`
  throw new RangeError(
    `The timing ${quote(cron)} in ${timezone}${owner} is ambiguous: ${reading}. ${other}. ${advice}.`,
  )
}

/** Only `TZ` counts, because a laptop's own zone says nothing about the program. */
function* missingZone(cron: string): Iterable<Ambiguity> {
  const zone = zoneFrom('TZ')
  if (zone === undefined || !namesHourOrDate(cron) || isAlwaysUtc()) return
  const local = /^[A-Z][\w-]+\/[\w/+-]+$/.test(zone) ? quote(zone) : 'the name of its region'
  yield {
    reading: 'without timezone, it is read in UTC',
    other: `This process has TZ=${quote(zone)}`,
    advice: `Set timezone to ${local} for local time, or to "UTC" to keep these ticks`,
  }
}

/** Besides `*`, the spellings of each field that name no time: every value, or every few hours. */
const ANY_TIME: readonly RegExp[] = [
  /^(0-23|(\*|0|0-23)\/(0?\d|1[01]))$/,
  /^(1-31|(\*|1|1-31)\/1)$/,
  /^(1-12|(\*|1|1-12)\/1)$/,
  /^(0-[67]|1-7|SUN-SAT|MON-SUN)$/i,
]

function namesHourOrDate(cron: string): boolean {
  if (cron.includes('@')) return !/hourly/i.test(cron)
  const fields = fieldsOf(cron)
  const fromHour = fields.slice(fields.length > 5 ? 2 : 1)
  return fromHour.some((field, at) => !/^(\*|\?|\*\/1)$/.test(field) && !ANY_TIME[at]?.test(field))
}

/** The dates are fixed, or a program in London would start in winter, and fail to restart in summer. */
function isAlwaysUtc(): boolean {
  return [0, 6].every((month) => new Date(2025, month).getTimezoneOffset() === 0)
}
