import type { Finding } from '../core/contract/finding.ts'
import { logWarning, type Warning, type WarningSource } from '../core/warnings/log.ts'
import { emitWarning } from './emit-warning.ts'
import { monotonicMs } from './timers.ts'

/** Without `systemClock`, which would double the size of small bundles. */
const PROCESS: WarningSource = { clock: { now: monotonicMs }, emitWarning }

export { emitWarning }

/** Logs a warning for code that has no Holdfast and no clock of its own. */
export function warn(warning: Warning): boolean {
  return logWarning(PROCESS, warning)
}

/** Emits a finding as a `HoldfastWarning`, once per process and distinct message. */
export function warnOfFinding({ code, seen, endangers, advice }: Finding): void {
  const subject = `${seen} ${endangers} ${advice}`
  warn({ code, subject, incident: subject, seen, endangers, advice } as Warning)
}
