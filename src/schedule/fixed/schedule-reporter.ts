import { quote } from '../../core/contract/errors.ts'
import type { History, JobRun } from '../../core/jobs/history.ts'
import type { Mutex } from '../../core/locks/mutex.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { FailureSeries } from '../../core/warnings/failure-series.ts'
import type { Reporter } from '../loop/runner.ts'
import type { ScheduleSettings } from '../options/options.ts'
import { reportError } from '../reporting/report-error.ts'
import { duplicateWarning, failureWarning } from '../reporting/warnings.ts'

/** Reports each failed run of a `schedule`, and an outage when it begins and if it lasts. */
export class ScheduleReporter implements Reporter {
  readonly #runtime: Runtime
  readonly #name: string
  readonly #settings: ScheduleSettings
  /** The steps that have failed since the last one that succeeded. */
  #series: FailureSeries | undefined

  constructor({ runtime, name }: Mutex, settings: ScheduleSettings) {
    this.#runtime = runtime
    this.#name = name
    this.#settings = settings
  }

  onDuplicate(): void {
    const seen = `schedule() was called twice for the job ${quote(this.#name)}.`
    this.#runtime.warn(duplicateWarning(seen))
  }

  onRunFailure(error: unknown, run: JobRun, history: History | undefined): void {
    this.#report(error, history, run)
  }

  onStepFailure(error: unknown, history: History | undefined): void {
    const report = (): void => this.#report(error, history)
    if (this.#series === undefined) {
      this.#series = new FailureSeries(this.#runtime, 'Scheduling')
      this.#series.known = error
      report()
    }
    this.#series.add(this.#name, error, this.#settings.onError && report)
  }

  onStepSuccess(): void {
    this.#series = undefined
  }

  #report(error: unknown, history: History | undefined, run?: JobRun): void {
    const name = this.#name
    const context = { name, ...(run && { tick: new Date(run.tick), attempt: run.attempt }) }
    void reportError(this.#runtime, this.#settings, error, context, (unhandled) => {
      const failure = { name, error: unhandled, origin: run ? 'run' : 'engine', history } as const
      const isLogged = this.#runtime.warn(failureWarning('schedule', name, failure))
      if (!isLogged && this.#series) this.#series.known = undefined
    })
  }
}
