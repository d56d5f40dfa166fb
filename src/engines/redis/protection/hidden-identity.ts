import { EngineError, UnsupportedError } from '../../../core/contract/errors.ts'
import { NO_REPLICATION_ID } from '../admin/findings/server.ts'

interface Refusal {
  readonly operation: string
  readonly lock: string | undefined
  /** The ACL's key patterns for this prefix, if it denies the recovery record. */
  readonly missingKeyRules: string | undefined
  /** Makes the error transient, so that a brief change of the ACL does not end an election. */
  readonly hasWorked: boolean
}

/** Refuses a server whose restarts and failovers would go undetected. */
export function hiddenIdentityError(refusal: Refusal): EngineError {
  const { operation, lock, missingKeyRules, hasWorked } = refusal
  const { endangers, advice } = NO_REPLICATION_ID
  const seen =
    missingKeyRules === undefined
      ? "scripts cannot read the server's replication ID with INFO"
      : `the ACL is missing some of the key patterns ${missingKeyRules} for this prefix, so scripts cannot store the server's replication ID`
  const problem = `${seen}. ${endangers} ${advice}`
  return new EngineError({
    engine: 'redis',
    operation,
    lock,
    cause: new UnsupportedError(`Redis is refused, because ${problem}`),
    problem: problem.slice(0, -1),
    outcome: 'none',
    transient: hasWorked,
    category: 'denied',
  })
}
