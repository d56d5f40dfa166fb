import type { Deadlock } from '../contract/deadlock.ts'
import { DEADLOCK_ADVICE, describeDeadlock } from '../contract/errors.ts'
import type { Finding } from '../contract/finding.ts'

export function deadlockFinding(deadlock: Deadlock): Finding {
  const { possible, inferred } = deadlock
  return {
    code: 'deadlock',
    severity: inferred ? 'note' : 'warning',
    seen: `${possible ? 'Possible deadlock' : 'Deadlock'}: ${describeDeadlock(deadlock)}.`,
    endangers: inferred
      ? 'If the waiting tasks hold these leases, they block until one times out or is cancelled.'
      : 'If the nested calls are awaited, they block until one times out or is cancelled.',
    advice: inferred
      ? `${DEADLOCK_ADVICE}. With run() instead of acquire(), the holding task is known.`
      : `${DEADLOCK_ADVICE}. With onDeadlock: 'reject', one call fails and the others proceed.`,
  }
}
