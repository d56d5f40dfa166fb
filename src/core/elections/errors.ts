import { EngineError, quote } from '../contract/errors.ts'
import { mayClear } from '../contract/failures.ts'
import { stackSuffix, summarizeError } from '../jobs/failure.ts'
import type { Runtime } from '../runtime/runtime.ts'
import type { FailureSeries } from '../warnings/failure-series.ts'

/** The function of `lead` has ignored the end of its term. */
export class AbandonedError extends Error {
  constructor(name: string, waitedMs: number, cause: unknown) {
    super(
      `The leader of ${quote(name)} was still working ${waitedMs} ms after its term ended, and ` +
        'lead() no longer waits for it. Make the work stop when its signal aborts.',
      { cause },
    )
  }
}

/** Reports a failure that `call` retries, before it has lasted. */
export function reportElectionFailure(
  runtime: Runtime,
  call: 'lead' | 'observe',
  name: string,
  error: unknown,
  series: FailureSeries,
): void {
  if (runtime.events.hasListeners('error')) {
    series.known = error
    return runtime.reportError(name, error)
  }
  // An outage is ordinary, but these may last until an operator acts.
  if (error instanceof EngineError ? error.category === undefined : !mayClear(error)) return
  const isLogged = runtime.warn({
    code: 'election-failed',
    subject: `${call} ${name}`,
    incident: series,
    seen: `${call}() of election ${quote(name)} failed: ${summarizeError(error).replace(/\.$/, '')}.`,
    endangers: 'It keeps trying.',
    advice: "Check the server. To handle these errors, listen to holdfast.on('error').",
  })
  if (isLogged) series.known = error
}

/** Reports an error of a leader's function. Errors of one `incident` are logged once an hour. */
export function reportLeaderFailure(
  runtime: Runtime,
  name: string,
  error: unknown,
  incident: object,
): void {
  if (runtime.events.hasListeners('error')) return runtime.reportError(name, error)
  const shared = { code: 'election-failed', subject: `work ${name}`, incident } as const
  const advice = "To handle these errors, listen to holdfast.on('error')."
  runtime.warn(
    error instanceof AbandonedError
      ? { ...shared, seen: error.message, endangers: 'It overlaps with later leaders.', advice }
      : {
          ...shared,
          seen: `The leader of ${quote(name)} failed: ${summarizeError(error).replace(/\.$/, '')}.`,
          endangers: 'Its term has ended, and it campaigns again.',
          advice: `${advice} To end the campaign, throw NonRetryableError.${stackSuffix(error)}`,
        },
  )
}
