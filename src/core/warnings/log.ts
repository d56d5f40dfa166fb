import type { Clock } from '../contract/clock.ts'
import type { Finding } from '../contract/finding.ts'
import { sharedState } from '../util/copies.ts'
import { JOB_FAILURES, type RepeatRule, repeatRuleOf, type WarningCode } from './codes.ts'

const HOUR_MS = 3_600_000

/** Set-up warnings never expire, so the oldest make room. */
const MAX_SETUP_SUBJECTS = 1000

/** A subject gets `max` warnings within `windowMs`, and none twice. */
const LIMITS: Record<RepeatRule, { windowMs: number; max: number }> = {
  // Generated option names must not flood the log.
  setup: { windowMs: Number.POSITIVE_INFINITY, max: 100 },
  incident: { windowMs: HOUR_MS, max: 10 },
  hourly: { windowMs: HOUR_MS, max: 1 },
}

/** Subjects such as lock names are unlimited, so most codes also have an hourly ceiling. */
const MAX_PER_CODE = 100

const CEILING_NOTICE = `Further warnings with this code are withheld while it is at its limit of ${MAX_PER_CODE} an hour.`

export interface Warning extends Omit<Finding, 'severity'>, Partial<Pick<Finding, 'severity'>> {
  readonly code: WarningCode
  /** What the limit applies to, such as a job. Default: all warnings with this code. */
  readonly subject?: string
  /**
   * Warnings with the same value report the same thing. Without it, each one is a new incident, and
   * a `setup` warning is identified by its text.
   */
  readonly incident?: unknown
  /** Replaces the rule of a code that stands for both incidents and mistakes in the set-up. */
  readonly rule?: RepeatRule
}

/** Returns whether the warning was logged. */
export type Warn = (warning: Warning) => boolean

/** A Holdfast, an engine or the process. Each limits its own incidents. */
export interface WarningSource {
  readonly clock: Pick<Clock, 'now'>
  readonly emitWarning: (finding: Finding) => void
}

/** By code and subject, in the order of their latest warnings. */
type Log = Map<string, { readonly incident: unknown; readonly at: number }[]>

/** Emits a warning if the repeat rule of its code allows it. Callers need no throttle. */
export function logWarning(source: WarningSource, warning: Warning): boolean {
  const { code, subject = '', severity = 'warning', seen, endangers } = warning
  const rule = warning.rule ?? repeatRuleOf(code)
  const { windowMs, max } = LIMITS[rule]
  // oxlint-disable-next-line no-restricted-globals -- All instances and copies share the set-up.
  const log = sharedState<Log>(rule === 'setup' ? globalThis : source, 'warnings', () => new Map())
  const { incident = rule === 'setup' ? `${seen} ${endangers}` : Symbol() } = warning
  const key = `${code} ${subject}`
  const now = source.clock.now()
  const recent = log.get(key)?.filter(({ at }) => now - at < windowMs) ?? []
  if (recent.length >= max || recent.some((each) => each.incident === incident)) return false
  const count =
    rule === 'setup' || JOB_FAILURES.includes(code) ? 0 : countForCode(source, code, now)
  if (count > MAX_PER_CODE) return false
  for (const [oldest, entries] of log) {
    const isFull = rule === 'setup' && log.size >= MAX_SETUP_SUBJECTS
    if (!isFull && entries.some(({ at }) => now - at < windowMs)) break
    log.delete(oldest)
  }
  log.delete(key)
  log.set(key, [...recent, { incident, at: now }])
  const advice = count === MAX_PER_CODE ? `${warning.advice} ${CEILING_NOTICE}` : warning.advice
  source.emitWarning({ code, severity, seen, endangers, advice })
  return true
}

/** The code's warnings in the last hour, including this one. It is stored only if it has room. */
function countForCode(source: WarningSource, code: string, now: number): number {
  const byCode = sharedState(source, 'warningTimes', () => new Map<string, number[]>())
  const times = [...(byCode.get(code) ?? []).filter((at) => now - at < HOUR_MS), now]
  if (times.length <= MAX_PER_CODE) byCode.set(code, times)
  return times.length
}
