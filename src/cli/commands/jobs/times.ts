/** The flags of `holdfast jobs` that take a point in time. */
import { type Arguments, readDurationMs, stringOption } from '../../common/arguments/arguments.ts'
import { usageError } from '../../common/errors/exit.ts'

const EXAMPLE_TIME = '2026-01-31T02:30:00Z'
const SINCE_FORMS = `a duration such as 2h, or a time with a zone such as ${EXAMPLE_TIME}`

/** An earlier `--since` is a mistyped year or a Unix time, and would select every failure. */
const MAX_SINCE_MS = 3650 * 86_400_000

export function readTime(args: Arguments, flag: string): number | undefined {
  const text = stringOption(args, flag)
  if (text === undefined) return undefined
  const time = parseTime(text)
  if (time !== undefined) return time
  throw usageError(`--${flag} must be a time such as ${EXAMPLE_TIME}.`)
}

/** Returns a function of the engine's time, because failures are recorded on that clock. */
export function readSince(args: Arguments): (nowMs: number) => number {
  const text = stringOption(args, 'since')
  if (text === undefined) {
    throw usageError(
      `--retry-family needs --since, so that old failures are not repeated. Give it ${SINCE_FORMS}.`,
    )
  }
  const time = parseTime(text)
  // Other durations default to seconds, but a forgotten unit would silently select no failure.
  if (/^\s*[\d.]+\s*$/.test(text)) throw usageError(`--since must be ${SINCE_FORMS}. Add a unit.`)
  if (time === undefined) {
    try {
      const ageMs = readDurationMs('--since', text, 0, MAX_SINCE_MS)
      return (nowMs) => Math.floor((nowMs - ageMs) / 1000) * 1000
    } catch {
      throw usageError(`--since must be ${SINCE_FORMS}, within the last 10 years.`)
    }
  }
  return (nowMs) => {
    if (time > nowMs) throw usageError('--since is in the future.')
    if (time < nowMs - MAX_SINCE_MS) throw usageError('--since is over 10 years ago.')
    return time
  }
}

/** A time without a zone would be read as local, but the table prints UTC. */
function parseTime(text: string): number | undefined {
  const hasZone = /^\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)$/.test(text)
  const time = hasZone ? Date.parse(text) : Number.NaN
  return Number.isNaN(time) ? undefined : time
}
