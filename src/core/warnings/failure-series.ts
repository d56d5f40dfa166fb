import type { Clock } from '../contract/clock.ts'
import { quote } from '../contract/errors.ts'
import type { Warn } from '../options/option-names.ts'
import { sharedState } from '../util/copies.ts'
import { redactQueries, redactUrls } from '../util/url-credentials.ts'

/** Longer than a restart or a failover. */
export const LASTING_MS = 30_000
/** How long one warning covers the series that overlap with it, which may have other causes. */
const QUIET_MS = 3_600_000

export interface SeriesHost {
  readonly clock: Clock
  readonly events: { hasListeners(event: 'error'): boolean }
  readonly warn: Warn
  reportError(lock: string, error: unknown): void
}

type Activity =
  | 'Acquiring'
  | 'Renewing'
  | 'Releasing'
  | 'Observing'
  | 'Scheduling'
  | 'Storing the result of'

/** The consecutive failures of a retry loop. It reports them once, when they have lasted. */
export class FailureSeries {
  /** An error that the loop has reported itself, which is not repeated. */
  known: unknown
  readonly #host: SeriesHost
  readonly #activity: Activity
  readonly #since: number
  #isReported = false

  /** After a success, the loop needs a new series. */
  constructor(host: SeriesHost, activity: Activity, since: number = host.clock.now()) {
    this.#host = host
    this.#activity = activity
    this.#since = since
  }

  /** Reports to `handler`, else to the `error` listeners, else as a warning. */
  add(name: string, error: unknown, handler?: () => void): void {
    const { clock, events } = this.#host
    const now = clock.now()
    if (now - this.#since < LASTING_MS || textOf(error) === textOf(this.known)) return
    const never = Number.NEGATIVE_INFINITY
    const last = sharedState(this.#host, this.#activity, () => ({ failure: never, warning: never }))
    const isCovered = this.#since < last.failure && now - last.warning < QUIET_MS
    last.failure = now
    if (this.#isReported || (isCovered && !handler && !events.hasListeners('error'))) return
    this.#isReported = true
    if (handler) return handler()
    if (events.hasListeners('error')) return this.#host.reportError(name, error)
    last.warning = now
    this.#host.warn({
      code: 'lasting-failure',
      severity: 'warning',
      seen: `${this.#activity} ${quote(name)} has been failing for at least 30 s: ${redactQueries(redactUrls(textOf(error)))}.`,
      endangers: 'Holdfast keeps trying. Other calls may be affected too.',
      advice: 'Check the server, or run holdfast doctor.',
    })
  }
}

function textOf(error: unknown): string {
  return String((error as Error | undefined)?.message || error).replace(/\.$/, '')
}
