import type { Deadlock } from '../contract/deadlock.ts'
import {
  DEADLOCK_WARNING_ADVICE,
  describeDeadlock,
  NESTED_LOCK_ADVICE,
} from '../contract/errors.ts'
import type { Finding } from '../contract/finding.ts'
import type { Warning } from '../warnings/log.ts'

export function deadlockFinding(deadlock: Deadlock): Finding & Warning {
  return {
    code: 'deadlock',
    severity: 'warning',
    seen: `${deadlock.possible ? 'Possible deadlock' : 'Deadlock'}: ${describeDeadlock(deadlock)}.`,
    endangers: 'If the nested calls are awaited, they block until one times out or is cancelled.',
    advice: deadlock.locks.length === 1 ? NESTED_LOCK_ADVICE : DEADLOCK_WARNING_ADVICE,
  }
}
