import { type Finding, systemClock } from '../kit/index.ts'
import { errorNumber, explain, isRowFailure, LOCK_TIMEOUT } from './errors.ts'
import { procedure, READ_ONLY } from './schema.ts'

/** A failure can be temporary, and thousands of leases need shared commits. */
const RETRY_AFTER_MS = 60_000

/** A privilege on a database takes effect only in new sessions. */
const ACCESS_DENIED = [1044, 1142, 1143, 1227, 1370]

function sqlStateOf(error: unknown): string {
  return (error as { sqlState?: string } | undefined)?.sqlState ?? ''
}

/**
 * Whether the server rejected a statement or its data, which a commit cannot cause. The procedure
 * has then rolled back, and its session is usable. Any other error may have followed the commit.
 */
export function isRolledBack(error: unknown): boolean {
  if (ACCESS_DENIED.includes(errorNumber(error))) return false
  return isRowFailure(error) || /^(2[123]|4[25])/.test(sqlStateOf(error))
}

/** A blocked row, a failover, a killed statement, or a lost connection that a proxy reports. */
function isDisruption(error: unknown): boolean {
  const errno = errorNumber(error)
  if ([0, LOCK_TIMEOUT, READ_ONLY, 1792, 1836].includes(errno)) return true
  return (errno >= 2000 && errno < 3000) || /^(08|70)/.test(sqlStateOf(error))
}

/** Suspends each procedure for shared commits that the server fails to run. */
export class Sharing {
  readonly #failures = new Map<string, { readonly cause: string; readonly retryAt: number }>()
  readonly #workedAt = new Map<string, number>()

  isOn(name: string): boolean {
    return systemClock.now() >= (this.#failures.get(name)?.retryAt ?? Number.NEGATIVE_INFINITY)
  }

  noteSuccess(name: string): void {
    this.#workedAt.set(name, systemClock.now())
  }

  noteFailure(name: string, error: unknown): void {
    if (isDisruption(error)) return
    // This is probably an outage, after which single commits could be too slow to save the leases.
    const workedAt = this.#workedAt.get(name) ?? Number.NEGATIVE_INFINITY
    if (!isRolledBack(error) && systemClock.now() - workedAt < RETRY_AFTER_MS) return
    const cause = `error ${errorNumber(error)}: ${explain(error).problem}`
    this.#failures.set(name, { cause, retryAt: systemClock.now() + RETRY_AFTER_MS })
  }

  findings(): Finding[] {
    const suspended = [...this.#failures].filter(([name]) => !this.isOn(name))
    return suspended.map(([name, { cause }]) => ({
      code: 'single-commits',
      severity: 'note',
      seen: `The procedure ${procedure(name)} failed with ${cause}.`,
      endangers: 'Locks work, but calls on different locks do not share a commit, which is slower.',
      advice:
        `For error 1140 on MariaDB, run DROP PROCEDURE ${procedure(name)}, and set up again. ` +
        'On MySQL, use version 8.0.25 or later.',
    }))
  }
}
