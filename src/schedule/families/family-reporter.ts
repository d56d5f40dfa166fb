import { quote } from '../../core/contract/errors.ts'
import { summarizeError } from '../../core/jobs/failure.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { Reporter } from '../loop/runner.ts'
import type { FamilySettings, RowErrorContext, ScheduleRow } from '../options/options.ts'
import { reportError } from '../reporting/report-error.ts'
import { duplicateWarning, failureWarning } from '../reporting/warnings.ts'
import { type FamilyFault, familyWarning } from './warnings.ts'

/** Reports each failed run of a `scheduleEach`, and every other error once for as long as it recurs. */
export class FamilyReporter {
  readonly #runtime: Runtime
  readonly #settings: FamilySettings
  /** The errors since the latest list. */
  #current = new Set<string>()
  /** The errors between that list and the one before. */
  #previous = new Set<string>()

  constructor(runtime: Runtime, settings: FamilySettings) {
    this.#runtime = runtime
    this.#settings = settings
  }

  /** Forgets the errors that have not recurred since the list before. */
  onList(): void {
    this.#previous = this.#current
    this.#current = new Set()
  }

  /** Errors with the same `fault` and `detail` count as one. */
  report(fault: FamilyFault, detail: string, error: unknown, context: RowErrorContext): void {
    const key = `${fault} ${detail}`
    const isKnown = this.#current.has(key) || this.#previous.has(key)
    this.#current.add(key)
    if (isKnown) return
    void reportError(this.#runtime, this.#settings, error, context, (unhandled) => {
      this.#runtime.warn(familyWarning(fault, this.#settings.family, context.name, unhandled))
    })
  }

  forRow(name: string, id: ScheduleRow['id']): Reporter {
    const { family } = this.#settings
    return {
      onDuplicate: () => {
        const seen = `scheduleEach() of ${quote(family)} lists jobs that this process already schedules.`
        this.#runtime.warn(duplicateWarning(seen))
      },
      onRunFailure: (error, { tick, attempt }, history) => {
        const context = { name, id, tick: new Date(tick), attempt }
        void reportError(this.#runtime, this.#settings, error, context, (unhandled) => {
          const failure = { name, error: unhandled, origin: 'run', history } as const
          this.#runtime.warn(failureWarning('scheduleEach', family, failure))
        })
      },
      onStepFailure: (error) => {
        // In an outage, every row has the same error apart from its name.
        this.report('step', summarizeError(error).replaceAll(name, ''), error, { name, id })
      },
    }
  }
}
