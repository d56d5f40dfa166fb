import { refusalWarning } from '../../engines/shared/refusal.ts'
import { warnOfFinding } from '../../system/warnings.ts'

/** Logs a refused set-up, because callers of the original libraries often ignore every error. */
export function logRefusal(error: unknown): void {
  const warning = refusalWarning(
    error,
    'holdfast/redlock and holdfast/redis-semaphore cannot lock with a client as it is now.',
    'While that lasts, lock calls fail, unless the other nodes of a quorum are a majority. ' +
      'A caller that ignores errors then skips its work.',
  )
  if (warning !== undefined) warnOfFinding(warning)
}

/** For a `catch`. */
export function logRefusalAndThrow(error: unknown): never {
  logRefusal(error)
  throw error
}
