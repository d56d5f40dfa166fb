import { duration as formatDuration } from '../../../core/util/duration.ts'
import type { Holder, LockSummary } from '../../protocol/views.ts'

export function duration(ms: number | undefined): string {
  return ms === undefined ? '–' : formatDuration(Math.max(0, Math.floor(ms)))
}

export function relativeTime(at: number, now: number): string {
  if (Math.abs(at - now) < 1000) return 'now'
  return at > now ? `in ${duration(at - now)}` : `${duration(now - at)} ago`
}

const formats = new Map<string, Intl.DateTimeFormat>()

function format(at: number, options: Intl.DateTimeFormatOptions): string {
  const key = JSON.stringify(options)
  const clock = { hour: '2-digit', minute: '2-digit', second: '2-digit', hourCycle: 'h23' } as const
  const known =
    formats.get(key) ??
    new Intl.DateTimeFormat(undefined, { ...clock, timeZoneName: 'short', ...options })
  formats.set(key, known)
  return known.format(at)
}

/** The date, time and zone. Without `timeZone`, or if the browser lacks it, in its own zone. */
export function dateTime(at: number, timeZone?: string): string {
  const year = new Date(at).getFullYear() === new Date().getFullYear() ? undefined : 'numeric'
  const date = { year, month: 'short', day: 'numeric' } as const
  try {
    return format(at, { ...date, timeZone })
  } catch {
    return format(at, date)
  }
}

/** Includes the date unless it is today. */
export function time(at: number): string {
  return new Date(at).toDateString() === new Date().toDateString() ? format(at, {}) : dateTime(at)
}

export function count(n: number, noun: string): string {
  return `${n.toLocaleString()} ${noun}${n === 1 ? '' : 's'}`
}

/** A joiner is a part of the spelling between two emoji, or in the scripts that have joined letters. */
const JOINED = String.raw`[\p{Extended_Pictographic}\p{Emoji_Modifier}\ufe0f\u0620-\u06d3\u0900-\u0dff]`
const INVISIBLE = new RegExp(
  String.raw`(?!(?<=${JOINED})[\u200c\u200d]${JOINED})[\p{Cc}\p{Cf}]`,
  'gu',
)

function codeOf(char: string): string {
  return `\\u{${char.codePointAt(0)?.toString(16)}}`
}

/** Escapes a blank name, and the characters that can make one name look like another. */
export function visible(text: string): string {
  return text.replace(text.trim() === '' ? /\s/g : INVISIBLE, codeOf)
}

/** For the text of an error, whose line breaks and tabs cannot disguise a name. */
export function multiline(text: string): string {
  return text
    .replaceAll('\r\n', '\n')
    .replace(/[^\n\t]+/g, (line) => line.replace(INVISIBLE, codeOf))
}

export function oneLine(text: string): string {
  return multiline(text).replace(/\s+/g, ' ')
}

export function ownerName(owner: Partial<Holder>): string {
  if (owner.type === 'foreign') return 'Another program'
  if (owner.type === 'cooldown') return 'Minimum hold or lock delay'
  if (owner.owner !== undefined) {
    return visible(`Owner ${owner.owner}${owner.label ? ` (${owner.label})` : ''}`)
  }
  return visible(owner.label || owner.process || 'Unknown process')
}

export function kindName({ kind, capacity }: LockSummary): string {
  return kind === 'semaphore' ? `semaphore, ${count(capacity, 'permit')}` : kind
}
