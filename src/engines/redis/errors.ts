import { EngineError, type Outcome } from '../../core/contract/errors.ts'
import { type FailureKind, RedisFailure, type Reply } from './clients/base/transport.ts'

const engine = 'redis'

const ADVICE: Record<FailureKind, string> = {
  noscript: 'the server lost its script cache again and again',
  timeout: 'the server did not answer in time',
  connection: 'the connection failed; check that the server runs and can be reached',
  unavailable: 'the server cannot take writes now',
  memory: 'the server is out of memory; raise maxmemory or free some',
  permission: 'the user lacks a permission; check the ACL rules',
  other: 'the server refused the command',
}

const TRANSIENT: readonly FailureKind[] = ['noscript', 'timeout', 'connection', 'unavailable']

/** Advice for the errors with which a server rejects a new connection. */
const CONNECT_ADVICE: readonly (readonly [RegExp, string])[] = [
  [/^NOAUTH.*AUTH was refused/, 'the server asks for a password, and did not take the one it got'],
  [
    /^NOAUTH/,
    'the server asks for a password, and none was given; name it in the URL or the client',
  ],
  [
    /^(WRONGPASS|ERR invalid password)/i,
    'the server does not accept the user or the password; check both, and the ACL rules',
  ],
  [
    /^ERR wrong number of arguments for (…|'auth')/i,
    'the server does not accept a username; if it is Redis 5 or older, upgrade to Redis 6.0 or newer',
  ],
  [/^DENIED/, 'the server takes no connections from other machines; it says why'],
  [/^ERR max number of clients/i, 'the server has no connection left; raise maxclients'],
]

/** Matches Node's certificate verification errors. */
const CERTIFICATE_ERROR = /certificate|ERR_TLS_CERT|UNABLE_TO_(GET|VERIFY)/i

function adviceFor(failure: RedisFailure): string {
  const { code = '', advice } = (failure.cause ?? {}) as { code?: string; advice?: string }
  if (advice !== undefined) return advice
  const refusal = CONNECT_ADVICE.find(([pattern]) => pattern.test(failure.message))
  if (refusal) return refusal[1]
  if (failure.kind === 'connection' && CERTIFICATE_ERROR.test(`${code} ${failure.message}`)) {
    return "the server's certificate was not accepted; check the CA (ca) and the name it is for"
  }
  return ADVICE[failure.kind]
}

/** Converts a transport's failure to the error that the engine contract requires. */
export function engineError(operation: string, cause: unknown, lock?: string): EngineError {
  const details = { engine, operation, lock, cause }
  if (!(cause instanceof RedisFailure)) {
    const problem = cause instanceof Error ? cause.message : String(cause)
    return new EngineError({ ...details, outcome: 'unknown', transient: false, problem })
  }
  return new EngineError({
    ...details,
    outcome: cause.mayHaveRun ? 'unknown' : 'none',
    transient: TRANSIENT.includes(cause.kind),
    problem: `${adviceFor(cause)} (${cause.message})`,
  })
}

/** A retryable failure that the engine detected itself. */
export function transientError(
  operation: string,
  lock: string | undefined,
  outcome: Outcome,
  problem: string,
): EngineError {
  return new EngineError({ engine, operation, outcome, transient: true, problem, lock })
}

export function unexpectedReplyError(operation: string, lock: string, reply: Reply): EngineError {
  const problem = `the answer ${JSON.stringify(reply)} is none of this version`
  const outcome = 'unknown'
  return new EngineError({ engine, operation, outcome, transient: false, problem, lock })
}
