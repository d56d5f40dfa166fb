import type { Runtime } from '../../core/runtime/runtime.ts'
import type { RowErrorContext, ScheduleSettings } from '../options/options.ts'

/** Passes an error to `onError`, else to the `error` listeners, else to `log`. Never rejects. */
export async function reportError(
  { events }: Runtime,
  { onError }: ScheduleSettings,
  error: unknown,
  context: RowErrorContext,
  log: (error: unknown) => void,
): Promise<void> {
  let unhandled = error
  try {
    if (onError !== undefined) return void (await onError(error, context))
  } catch (handlerError) {
    unhandled = handlerError
  }
  if (events.hasListeners('error')) events.emit('error', { name: context.name, error: unhandled })
  else log(unhandled)
}
