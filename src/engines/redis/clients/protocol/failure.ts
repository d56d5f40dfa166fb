import { type FailureDetails, type FailureKind, RedisFailure } from '../base/transport.ts'

/** A command failed before any of it was written. */
export class NotSent extends Error {
  override readonly name = 'NotSent'
}

/** A connection error with advice, which the engine includes in its error message. */
export class ErrorWithAdvice extends Error {
  readonly advice: string

  constructor(message: string, advice: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause })
    this.advice = advice
  }
}

/** The server requires a password, but had refused the AUTH command that sent one. */
export class PasswordRefused extends Error {
  override readonly name = 'PasswordRefused'
}

const KIND_BY_CODE: ReadonlyMap<string, FailureKind> = new Map([
  ['NOSCRIPT', 'noscript'],
  ['OOM', 'memory'],
  ['NOPERM', 'permission'],
  ['NOAUTH', 'permission'],
  ['WRONGPASS', 'permission'],
  ['DENIED', 'permission'],
  ['READONLY', 'unavailable'],
  ['LOADING', 'unavailable'],
  ['CLUSTERDOWN', 'unavailable'],
  ['TRYAGAIN', 'unavailable'],
  ['MASTERDOWN', 'unavailable'],
  ['BUSY', 'unavailable'],
  ['MOVED', 'unavailable'],
  ['ASK', 'unavailable'],
  ['NOREPLICAS', 'unavailable'],
  ['MISCONF', 'unavailable'],
  ['UNBLOCKED', 'unavailable'],
])

/** On a connection younger than this, LOADING means that the server is starting up. */
const STARTUP_GRACE_MS = 1000

const REPLICA_CODES: ReadonlySet<string> = new Set(['READONLY', 'MASTERDOWN', 'UNBLOCKED'])

/** For errors that have only the generic code `ERR`. */
const KIND_BY_MESSAGE: readonly (readonly [RegExp, FailureKind])[] = [
  [/^ERR (invalid password|operation not permitted)/i, 'permission'],
  [
    /The user executing the script can't (run this command|access at least one|publish)/i,
    'permission',
  ],
  [/^ERR (user_script:\d+: ERR )?ACL failure in script/i, 'permission'],
  // The message of a Cluster node continues with "+ cluster connections".
  [/^ERR max number of clients\b/i, 'unavailable'],
]

/** How clustered services and proxies refuse a script whose keys are on different shards. */
const CROSS_SHARD = /CROSSSLOT|same (hash )?(slot|shard|node|server)|cross[- ](slot|shard)/i

export function isCrossShard(error: unknown): boolean {
  return error instanceof RedisFailure && CROSS_SHARD.test(error.message)
}

/** Errors of the kind `other` that are known to be sent instead of running the command. */
const REFUSAL = new RegExp(
  '^(WRONGTYPE|ERR (unknown (sub)?command|unsupported command|wrong number of arguments' +
    '|invalid cursor|(invalid )?DB index|SELECT is not allowed))',
  'i',
)

const FROM_SCRIPT = /user_script|\bscript\b/i

/**
 * Whether the reply may be a proxy's report that it lost the server's reply, such as Envoy's
 * `upstream failure`. Proxies word these differently, so any error that is not recognized counts.
 */
export function isUnrecognized({ kind, mayHaveRun, message }: RedisFailure): boolean {
  return kind === 'other' && mayHaveRun && !FROM_SCRIPT.test(message)
}

/** The code follows the script location if a script rethrows an error, and before Redis 7. */
const CODE_INSIDE_SCRIPT = /user_script:\s*\d+:\s*-?([A-Z]{2,})\b/

/** Class names of error replies. Bundlers may rename them, so the message is checked too. */
const SERVER_ERRORS = new Set(['ReplyError', 'SimpleError', 'BlobError', 'ErrorReply'])

/** Classifies any error. `sent` is whether the command may have reached the socket. */
export function toFailure(error: unknown, sent: boolean): RedisFailure {
  if (error instanceof RedisFailure) return error
  const text = messageOf(error)
  if (error instanceof PasswordRefused) return serverFailure(text, { reason: 'password-refused' })
  if (isServerError(error, text)) return serverFailure(text)
  if (error instanceof TypeError || error instanceof RangeError) {
    return new RedisFailure('other', false, text, error)
  }
  const mayHaveRun = sent && !(error instanceof NotSent)
  return new RedisFailure('connection', mayHaveRun, text, error)
}

export function closedFailure(): RedisFailure {
  return new RedisFailure('connection', false, 'the connection was closed by close()')
}

export function timeoutFailure(name: string, timeoutMs: number): RedisFailure {
  const problem = `no reply to ${name} within ${timeoutMs} ms`
  return new RedisFailure('timeout', true, problem, undefined, { reason: 'command-timeout' })
}

/** Copies a failure for a command that was never sent. */
export function asNotSent(failure: RedisFailure): RedisFailure {
  return new RedisFailure(failure.kind, false, failure.message, failure.cause, failure.details)
}

/** Copies a failure for a command that was in flight when its connection was dropped. */
export function asInFlight(failure: RedisFailure): RedisFailure {
  return new RedisFailure('connection', true, failure.message, failure.cause, {
    ...failure.details,
    isUnknownReply: false,
  })
}

/** Masks the credentials of every URL in `text`. */
export function withoutCredentials(text: string): string {
  return text.replace(/:\/\/\S*/g, (rest) => rest.replace(/^.*@/, '://***@'))
}

/** Omits the cause, because a library's error can hold the password passed to AUTH or HELLO. */
export function serverFailure(text: string, details: FailureDetails = {}): RedisFailure {
  const kind = kindOf(text)
  // A rejected command has no effect, but a script can fail partway through.
  const mayHaveRun = FROM_SCRIPT.test(text)
    ? kind === 'other' || kind === 'permission'
    : kind === 'other' && !REFUSAL.test(text) && !CROSS_SHARD.test(text)
  const hint = text.startsWith('MOVED ')
    ? ' (the server is a Cluster node: use a Cluster client)'
    : ''
  return new RedisFailure(kind, mayHaveRun, text + hint, undefined, details)
}

function kindOf(text: string): FailureKind {
  const kind = KIND_BY_CODE.get(codeOf(text) ?? '')
  return kind ?? KIND_BY_MESSAGE.find(([pattern]) => pattern.test(text))?.[1] ?? 'other'
}

/** The known error code at the start of the message or after the script location. */
function codeOf(text: string): string | undefined {
  const outer = /^[A-Z]+/.exec(text)?.[0]
  const inner = CODE_INSIDE_SCRIPT.exec(text)?.[1]
  return [outer, inner].find((code) => code !== undefined && KIND_BY_CODE.has(code))
}

/**
 * Whether the failure shows that the server is a replica. A demoted primary keeps its connections
 * open, so this can happen at any time.
 */
export function isFromReplica({ kind, message }: RedisFailure, uptimeMs: number): boolean {
  if (kind !== 'unavailable') return false
  const code = codeOf(message) ?? ''
  // LOADING on an established connection means a full resync from the new primary.
  return REPLICA_CODES.has(code) || (code === 'LOADING' && uptimeMs > STARTUP_GRACE_MS)
}

function isServerError(error: unknown, text: string): boolean {
  // An error from a user's callback could resemble an error reply.
  if (!(error instanceof Error) || error instanceof ErrorWithAdvice) return false
  if (SERVER_ERRORS.has(error.name) || SERVER_ERRORS.has(error.constructor.name)) return true
  // System errors have a `code` property; error replies start with an uppercase word.
  return !('code' in error) && /^(ERR|EXECABORT|(?!E)[A-Z]{2,}) /.test(text)
}

/** The error's message, with URL credentials masked. */
export function messageOf(error: unknown): string {
  if (!(error instanceof Error)) return withoutCredentials(String(error))
  // The AggregateError from trying several addresses has a code but no message.
  const { code } = error as { code?: string }
  return withoutCredentials(error.message || (code ?? error.constructor.name))
}
