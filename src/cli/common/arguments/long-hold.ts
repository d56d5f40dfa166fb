import { usageError } from '../errors/exit.ts'
import { type Arguments, readDurationMs, stringOption } from './arguments.ts'

/** In `export:=1,5h`, exports would get one second, and all other locks five hours. */
const DECIMAL_COMMA = /(?:^|[,=])\d+,\d/

/** Reads a list such as `10m,export:=2h,leader:=off`. Returns the limits by name prefix. */
export function longHoldOption(args: Arguments): Record<string, number> | undefined {
  const text = stringOption(args, 'long-hold')
  if (text === undefined) return undefined
  if (DECIMAL_COMMA.test(text)) {
    throw usageError(
      '--long-hold separates its limits with commas. Write a fraction with a point, as in 1.5h, ' +
        'or add a unit to the time before the comma.',
    )
  }
  const limits = new Map<string, number>()
  for (const [index, entry] of text.split(',').entries()) {
    const subject = text.includes(',') ? `entry ${index + 1} of --long-hold` : '--long-hold'
    const at = entry.lastIndexOf('=')
    const ms = readLimitMs(subject, entry.slice(at + 1).trim())
    const prefix = entry.slice(0, Math.max(0, at)).trimStart()
    if (prefix.includes('*')) {
      throw usageError(`${subject} takes a name prefix, not a pattern. End it before the *.`)
    }
    if (limits.has(prefix)) {
      const locks = prefix === '' ? 'all locks' : 'the same prefix'
      throw usageError(`${subject} is a second limit for ${locks}. Remove one of them.`)
    }
    limits.set(prefix, ms)
  }
  return Object.fromEntries(limits)
}

function readLimitMs(subject: string, time: string): number {
  if (time === 'off') return Number.POSITIVE_INFINITY
  try {
    return readDurationMs('--long-hold', time, 1)
  } catch {
    throw usageError(
      `${subject} must be <time> or <prefix>=<time>, as in 10m,export:=2h,leader:=off. ` +
        'A time is from 1ms to 24 days, or off. A prefix cannot contain a comma.',
    )
  }
}
