import type { Recovery } from '../../../index.ts'
import { duration } from '../../terminal/text.ts'

/** The remaining time, rounded up to whole seconds. */
export function formatTimeLeft({ remainingMs }: Recovery): string {
  return duration(Math.max(1, Math.ceil(remainingMs / 1000)) * 1000)
}

/** For example, `recovering, 8 s left`. */
export function formatRecovery(recovery: Recovery): string {
  return `recovering, ${formatTimeLeft(recovery)} left`
}

/** Explains the pause of a lock that has just been named. */
export function explainRecovery({ scope }: Recovery): string {
  return scope === 'server'
    ? 'The server may have lost leases, so all new grants are paused. See holdfast recovery --help.'
    : 'The server lost a long lease of this lock, whose holder may still be running. See holdfast recovery --help.'
}

/** Describes the result of `holdfast.recovery()`. */
export function summarizeRecovery(recovery: Recovery | null): string {
  if (recovery === null) return 'No recovery pause.'
  return recovery.scope === 'server'
    ? `The server is ${formatRecovery(recovery)}. New grants are paused.`
    : `Locks with lost long leases are ${formatRecovery(recovery)}. Other locks are unaffected.`
}

export function recoveryToJson({ remainingMs, scope }: Recovery): Recovery {
  return { remainingMs: Math.ceil(remainingMs), scope }
}

/** The `recovery` field of a JSON object, which is present only during a pause. */
export function recoveryField(recovery: Recovery | null | undefined): { recovery?: Recovery } {
  return recovery ? { recovery: recoveryToJson(recovery) } : {}
}

/** The notice of `list` and `watch` on stderr, for when stdout must contain only locks. */
export function recoveryNotice(recovery: Recovery | null): object {
  const type = recovery === null ? 'recovered' : 'recovering'
  return { type, ...recoveryField(recovery), message: summarizeRecovery(recovery) }
}
