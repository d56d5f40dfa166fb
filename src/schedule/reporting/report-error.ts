import type { Runtime } from '../../core/runtime/runtime.ts'
import type { RowErrorContext, ScheduleSettings } from '../options/options.ts'

/** Passes an error to `onError`, else to the `error` listeners, else to `log`. Never rejects. */
export async function reportError(
  runtime: Runtime,
  { onError }: ScheduleSettings,
  error: unknown,
  context: RowErrorContext,
  log: (error: unknown) => void,
): Promise<void> {
  const { events } = runtime
  let unhandled = error
  runtime.runningErrorHandlers += 1
  try {
    if (onError !== undefined) return void (await onError(error, context))
  } catch (handlerError) {
    unhandled = handlerError
  } finally {
    runtime.runningErrorHandlers -= 1
  }
  if (events.hasListeners('error')) events.emit('error', { name: context.name, error: unhandled })
  else log(unhandled)
}
