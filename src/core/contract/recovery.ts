import type { Recovery } from './engine.ts'

/** Rounds up, so that a pause that still applies is not shown as over. */
export function describeRecovery({ remainingMs }: Recovery): string {
  return `recovering, ${Math.ceil(remainingMs / 1000)} s left`
}
