import { printFailedCommand } from '../core/util/failed-commands.ts'
import { redact } from '../core/util/redact.ts'

/**
 * What to pass to a logger that prints an error's properties. An error without secrets stays an
 * object, for loggers that serialize its fields.
 */
export function loggable(error: unknown): unknown {
  // As deep as NestJS's own logger prints.
  const inspected = process.getBuiltinModule('node:util').inspect(error, { depth: 5 })
  const text = redact(printFailedCommand(error) ?? inspected)
  return text === inspected ? error : text
}
