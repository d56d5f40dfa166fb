import type { LogStore } from '../kit/index.ts'
import { COLLECTION } from './schema.ts'

type Explanation = ReturnType<NonNullable<LogStore['explain']>>

interface DriverError {
  readonly name?: string
  readonly message?: string
  readonly code?: unknown
  readonly codeName?: string
}

/** A server that the engine cannot use. The message says what to do. */
export class UnusableServer extends Error {}

export const UNAUTHORIZED = 13
export const DUPLICATE_KEY = 11000
export const COMMAND_NOT_FOUND = 59
const NOT_WRITABLE_PRIMARY = 10107

export function codeOf(error: unknown): unknown {
  return (error as DriverError | undefined)?.code
}

/**
 * Server errors that a retry cannot fix: BadValue, FailedToParse, TypeMismatch, IllegalOperation,
 * CommandNotFound, InvalidOptions, InvalidNamespace, UnsatisfiableWriteConcern,
 * CommandNotSupported, DocumentValidationFailure, NotAReplicaSet, ReadConcernMajorityNotEnabled,
 * CommandNotSupportedOnView, APIVersionError and APIStrictError.
 */
const PERMANENT: readonly unknown[] = [
  2, 9, 14, 20, 59, 72, 73, 100, 115, 121, 123, 148, 166, 322, 323,
]

/** Driver errors that precede sending, and that a retry cannot fix. */
const MISCONFIGURED = /^Mongo(Compatibility|Missing\w+|NotConnected|Parse|API)Error$/

/** Describes an error without the original, whose message and properties can quote requests. */
export function explain(error: unknown): Explanation {
  const { name = 'Error', message = '', code, codeName } = (error ?? {}) as DriverError
  const isFromServer = typeof code === 'number'
  // The server quotes commands and documents after one of these characters.
  const text = (isFromServer ? message.replace(/[{["'].*/s, '') : message).replace(/[.:\s]+$/, '')
  const cause = Object.assign(new Error(text), { name, code, codeName })
  const refused = (problem: string): Explanation => {
    return { outcome: 'none', transient: false, problem, cause }
  }
  if (error instanceof UnusableServer || MISCONFIGURED.test(name)) return refused(text)
  if (code === 18 || (code === 8000 && /auth/i.test(text))) {
    return refused('authentication failed; check the user name, the password and authSource')
  }
  if (code === UNAUTHORIZED) {
    return refused(
      /requires authentication/.test(text)
        ? 'the server requires authentication; add a user name and password to the URL'
        : `the user is not authorized; it needs find, insert and update on the collection ` +
            `${COLLECTION} in the connection's database, as in the role readWrite`,
    )
  }
  if (code === DUPLICATE_KEY) {
    return refused(
      `the name collides with another in a unique index; ${COLLECTION} must have the simple ` +
        'collation and no unique index of its own',
    )
  }
  if (code === 2 && /journal/.test(text)) {
    return refused('the server has no journal, so a crash would lose grants; enable journaling')
  }
  if (code === NOT_WRITABLE_PRIMARY) {
    const problem = 'the server is not the primary; if the URL has directConnection, remove it'
    return { outcome: 'unknown', transient: true, problem, cause }
  }
  if (name === 'MongoServerSelectionError') {
    return { outcome: 'none', transient: true, problem: `no primary is reachable (${text})`, cause }
  }
  const problem = isFromServer ? `${text} (${codeName ?? `code ${code}`})` : text
  return { outcome: 'unknown', transient: !PERMANENT.includes(code), problem, cause }
}
