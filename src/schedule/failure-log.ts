import { summarizeError } from '../core/jobs/failure.ts'
import type { Runtime } from '../core/runtime/runtime.ts'
import { REMINDER_MS } from './intervals.ts'
import { failureWarning } from './warnings.ts'

/** Per `REMINDER_MS`. It bounds the log of a fast job that often fails and recovers. */
const MAX_WARNINGS = 10

/** Logs a job's unhandled errors: the first of each series, and a reminder while a series lasts. */
export class FailureLog {
  readonly #runtime: Runtime
  readonly #name: string
  #errors = 0
  #recent: { readonly series: string; readonly at: number }[] = []

  constructor(runtime: Runtime, name: string) {
    this.#runtime = runtime
    this.#name = name
  }

  /** Returns whether the error was logged. */
  add(error: unknown, series: string): boolean {
    const at = this.#runtime.clock.now()
    this.#errors++
    this.#recent = this.#recent.filter((warning) => at - warning.at < REMINDER_MS)
    if (this.#recent.length >= MAX_WARNINGS) return false
    if (this.#recent.some((warning) => warning.series === series)) return false
    const isLast = this.#recent.push({ series, at }) === MAX_WARNINGS
    this.#runtime.warn(failureWarning(this.#name, summarizeError(error), this.#errors, isLast))
    return true
  }
}
