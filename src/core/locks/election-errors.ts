import { EngineError, quote } from '../contract/errors.ts'
import { mayClear } from '../contract/failures.ts'
import { summarizeError } from '../jobs/failure.ts'
import type { Runtime } from '../runtime/runtime.ts'
import type { FailureSeries } from '../warnings/failure-series.ts'

const REMINDER_MS = 3_600_000

/** Returns a function that reports a failure which `call` retries, before it has lasted. */
export function failureReporter(
  runtime: Runtime,
  call: 'lead' | 'observe',
  name: string,
): (error: unknown, series: FailureSeries) => void {
  const { clock, events } = runtime
  let quietUntil = Number.NEGATIVE_INFINITY
  return (error, series) => {
    const isHandled = events.hasListeners('error')
    // An outage is ordinary, but these may last until an operator acts.
    const needsAttention =
      error instanceof EngineError ? error.category !== undefined : mayClear(error)
    if (!isHandled && (!needsAttention || clock.now() < quietUntil)) return
    series.known = error
    if (isHandled) return events.emit('error', { name, error })
    quietUntil = clock.now() + REMINDER_MS
    runtime.warn({
      code: 'election-failed',
      severity: 'warning',
      seen: `${call}() of election ${quote(name)} failed: ${summarizeError(error).replace(/\.$/, '')}.`,
      endangers: 'It keeps trying. This warning is not repeated for an hour.',
      advice: "Check the server. To handle these errors, listen to holdfast.on('error').",
    })
  }
}
