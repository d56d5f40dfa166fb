/** The application's table. Its ticks are computed here, so that no check relies on Holdfast's. */
import type { Span } from '../chaos/history.ts'

/** `dailyAt` is a whole second, and the only tick of that timing within a history. */
export type Timing = { readonly dailyAt: number } | { readonly everyMs: number }

export interface Job {
  readonly id: string
  readonly timing: Timing | 'off' | 'deleted'
  readonly runMs: number
  /** Whether the first attempt at each tick throws. */
  readonly failsOnce?: boolean
  /** Whether it uses `schedule` instead of being a row. */
  readonly isPlain?: boolean
}

export interface Table {
  readonly version: number
  readonly jobs: readonly Job[]
  /** Whether queries fail. */
  readonly isDown: boolean
}

export const FAMILY = 'report'

export const nameOf = ({ id, isPlain }: Job): string => (isPlain ? id : `${FAMILY}:${id}`)

export const isOn = (timing: Job['timing']): timing is Timing => typeof timing === 'object'

export const dailyAt = (time: number): Timing => ({ dailyAt: Math.ceil(time / 1000) * 1000 })

export function columnsOf(
  timing: Timing,
): { everyMs: number } | { cron: string; timezone: string } {
  if ('everyMs' in timing) return timing
  const date = new Date(timing.dailyAt)
  const cron = `${date.getUTCSeconds()} ${date.getUTCMinutes()} ${date.getUTCHours()} * * *`
  return { cron, timezone: 'UTC' }
}

/** The ticks after `from`, up to and including `to`. */
export function ticksOf(timing: Job['timing'], { from, to }: Span): number[] {
  if (!isOn(timing)) return []
  if ('dailyAt' in timing) return [timing.dailyAt].filter((tick) => from < tick && tick <= to)
  const first = Math.floor(from / timing.everyMs) + 1
  const length = Math.floor(to / timing.everyMs) - first + 1
  return Array.from({ length }, (_, index) => (first + index) * timing.everyMs)
}
