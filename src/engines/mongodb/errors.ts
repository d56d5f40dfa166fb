import type { LogStore } from '../kit/index.ts'
import { COLLECTION } from './schema.ts'

export type Explanation = ReturnType<NonNullable<LogStore['explain']>> & {
  /** The kit passes it on to the `EngineError`. */
  readonly category?: 'denied' | undefined
}

interface DriverError {
  readonly name?: string
  readonly message?: string
  readonly code?: unknown
  readonly codeName?: string
  readonly reason?: {
    readonly setName?: string | null
    readonly servers?: ReadonlyMap<string, { readonly type: string }>
  }
}

/** A server or client that the engine cannot use. The message says what to do. */
export class UnusableServer extends Error {}

export const BAD_VALUE = 2
export const UNAUTHORIZED = 13
export const DUPLICATE_KEY = 11000
export const COMMAND_NOT_FOUND = 59
const MAX_TIME_EXPIRED = 50
const NOT_WRITABLE_PRIMARY = 10107

export function codeOf(error: unknown): unknown {
  return (error as DriverError | undefined)?.code
}

/**
 * Server errors that a retry cannot fix: BadValue, FailedToParse, TypeMismatch, IllegalOperation,
 * CommandNotFound, InvalidOptions, InvalidNamespace, UnsatisfiableWriteConcern,
 * CommandNotSupported, DocumentValidationFailure, NotAReplicaSet, ReadConcernMajorityNotEnabled,
 * CommandNotSupportedOnView, NotImplemented, DocumentDB's two codes for unsupported features,
 * APIVersionError, APIStrictError and an unrecognized pipeline stage.
 */
const PERMANENT: readonly unknown[] = [
  2, 9, 14, 20, 59, 72, 73, 100, 115, 121, 123, 148, 166, 238, 303, 304, 322, 323, 40324,
]

/** Driver errors that precede sending, and that a retry cannot fix. */
const MISCONFIGURED = /^Mongo(Compatibility|Missing\w+|NotConnected|Parse|API)Error$/

/** The server quotes commands and documents. The name of an unsupported operator is kept. */
function withoutData(message: string): string {
  return message
    .replace(/((?:supported|stage|name):? )["'](\$\w+)["']/, '$1$2')
    .replace(/[{["'].*/s, '')
}

const NO_PRIMARY = 'ReplicaSetNoPrimary'

/** Whether an engine's call found a secondary but no primary, unlike one to a wrong address. */
export function isElection(error: unknown): boolean {
  return ((error as Error).cause as DriverError | undefined)?.codeName === NO_PRIMARY
}

/** Describes an error without the original, whose message and properties can quote requests. */
export function explain(error: unknown, database: string | undefined): Explanation {
  const { name = 'Error', message = '', code, codeName, reason } = (error ?? {}) as DriverError
  const isFromServer = typeof code === 'number'
  const text = (isFromServer ? withoutData(message) : message).replace(/[.:\s]+$/, '')
  const cause = Object.assign(new Error(text), { name, code, codeName })
  const refused = (problem: string): Explanation => {
    return { outcome: 'none', transient: false, category: 'denied', problem, cause }
  }
  if (error instanceof UnusableServer || MISCONFIGURED.test(name)) return refused(text)
  if (code === 18 || (code === 8000 && /auth/i.test(text))) {
    return refused('authentication failed; check the user name, the password and authSource')
  }
  const atlasAction = code === 8000 && /not allowed to do action \[(\w+)\]/.exec(message)?.[1]
  if (code === UNAUTHORIZED || atlasAction) {
    return refused(
      /requires authentication/.test(text)
        ? 'the server requires authentication; add a user name and password to the URL'
        : `the user is not authorized${atlasAction ? ` to ${atlasAction}` : ''}; it needs find, ` +
            `insert and update on the collection ${COLLECTION} in the database "${database}", ` +
            'as in the role readWrite',
    )
  }
  if (code === DUPLICATE_KEY) {
    return refused(
      `the name collides with another in a unique index; ${COLLECTION} must have the simple ` +
        'collation and no unique index of its own',
    )
  }
  if (code === 2 && /journal/.test(text)) {
    return refused(
      'the server has no journal, so a crash would lose grants; enable journaling, which needs a restart',
    )
  }
  if (code === NOT_WRITABLE_PRIMARY) {
    const problem = 'the server is not the primary; if the URL has directConnection, remove it'
    return { outcome: 'unknown', transient: true, problem, cause }
  }
  if (code === MAX_TIME_EXPIRED) {
    const problem =
      'the server did not finish within commandTimeoutMs; check for replication lag, or a backup ' +
      'that uses fsyncLock'
    return { outcome: 'unknown', transient: true, problem, cause }
  }
  if (name === 'MongoServerSelectionError') {
    const members = [...(reason?.servers?.values() ?? [])]
    if (members.some(({ type }) => type === 'RSSecondary')) cause.codeName = NO_PRIMARY
    // The driver drops a server that replies as a member of another set, or of none.
    const problem =
      members.length === 0 && reason?.setName
        ? `no server in the URL belongs to the replica set "${reason.setName}"; correct or remove replicaSet`
        : `no primary is reachable (${text})`
    return { outcome: 'none', transient: true, problem, cause }
  }
  const problem = isFromServer ? `${text} (${codeName ?? `code ${code}`})` : text
  return { outcome: 'unknown', transient: !PERMANENT.includes(code), problem, cause }
}
