import { EngineError, quote } from '../contract/errors.ts'
import { mayClear } from '../contract/failures.ts'
import { summarizeError } from '../jobs/failure.ts'
import type { Runtime } from '../lease/runtime.ts'

const REMINDER_MS = 3_600_000

/** Returns a function that reports a failure which `call` retries. */
export function failureReporter(
  runtime: Runtime,
  call: 'lead' | 'observe',
  name: string,
): (error: unknown) => void {
  const { clock, events } = runtime
  let quietUntil = Number.NEGATIVE_INFINITY
  return (error) => {
    if (events.hasListeners('error')) return events.emit('error', { name, error })
    // An outage is ordinary, but these may last until an operator acts.
    const needsAttention =
      error instanceof EngineError ? error.category !== undefined : mayClear(error)
    if (!needsAttention || clock.now() < quietUntil) return
    quietUntil = clock.now() + REMINDER_MS
    runtime.warn({
      code: 'election-failed',
      severity: 'warning',
      seen: `${call}() of election ${quote(name)} failed: ${summarizeError(error).replace(/\.$/, '')}.`,
      endangers: 'It keeps trying. Further errors are not logged for an hour.',
      advice: "Check the server. To handle these errors, listen to holdfast.on('error').",
    })
  }
}
