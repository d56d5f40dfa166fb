import { Cron } from 'croner'
import type { JobTiming } from '../core/jobs/history.ts'
import { formatValue } from '../core/options/validation.ts'

/** The ticks of a schedule, in Unix milliseconds. They never depend on the local clock or zone. */
export interface Ticks {
  readonly timing: JobTiming
  /** The first tick after `time`, or `Infinity` if there is none. */
  after(time: number): number
}

export function intervalTicks(everyMs: number): Ticks {
  return { timing: { everyMs }, after: (time) => (Math.floor(time / everyMs) + 1) * everyMs }
}

export function cronTicks(cron: string, timezone: string): Ticks {
  try {
    new Intl.DateTimeFormat('en', { timeZone: timezone })
  } catch {
    const got = formatValue(timezone)
    throw new RangeError(`timezone must be an IANA name such as "Europe/Berlin", got ${got}.`)
  }
  try {
    // By default, "30 2,14 * * *" would run twice or not at all when daylight saving time changes.
    const pattern = new Cron(cron, { timezone, fixedTimeRule: 'no-wildcard' })
    const after = (time: number): number =>
      pattern.nextRun(new Date(time))?.getTime() ?? Number.POSITIVE_INFINITY
    if (pattern.getOnce() !== null) throw new Error('it is a date')
    if (!Number.isFinite(after(0))) throw new Error('it matches no date')
    return { timing: { cron, timezone }, after }
  } catch (cause) {
    const reason = (cause as Error).message.replace(/^Cron\w+: |\.$/g, '')
    const message = `cron must be a cron expression, got ${formatValue(cron)}: ${reason}.`
    throw new RangeError(message, { cause })
  }
}

/** The last tick from `first` up to `time`. It bisects, because millions may have been missed. */
export function latestTick(ticks: Ticks, first: number, time: number): number {
  let [latest, limit] = [first, time]
  while (ticks.after(latest) <= limit) {
    const middle = Math.floor((latest + limit) / 2)
    const tick = ticks.after(middle)
    if (tick <= limit) latest = tick
    else limit = middle
  }
  return latest
}
