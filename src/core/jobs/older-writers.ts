/**
 * A run does not store which version wrote it, so that is inferred from the fields that it lacks.
 * Every such inference is here.
 */
import type { JobRun } from './history.ts'

/** Version 0.1.0 stores neither the retries of `schedule` nor the period of `oncePer`. */
export function lacksRetries({ retries, oncePerMs }: JobRun): boolean {
  return retries === undefined && oncePerMs === undefined
}

/** If the run does not say how many retries it has, any attempt may have another. */
export function mayBeRetried({ attempt, retries }: JobRun): boolean {
  return retries === undefined || attempt <= retries
}

/** Every process that obeys controls says whether its runs are manual. Version 0.1.0 does neither. */
export function ignoresControls({ manual, oncePerMs }: JobRun): boolean {
  return manual === undefined && oncePerMs === undefined
}

/** Versions up to 0.2.0 do not store when a retry is due, and cannot cancel it. */
export function lacksRetryDelay({ retryDelayMs, oncePerMs }: JobRun): boolean {
  return retryDelayMs === undefined && oncePerMs === undefined
}

/** For a job whose timing is that of `oncePer`: version 0.1.0 does not mark its runs. */
export function lacksPeriod({ oncePerMs }: JobRun): boolean {
  return oncePerMs === undefined
}

/** Up to version 0.4.0, only its text shows that an error is the result of a command. */
export function lacksCommandCode({ error }: JobRun): boolean {
  return /^(exit code \d+$|the command reached its --max-hold of )/.test(String(error))
}
