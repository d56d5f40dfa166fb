import type { ErrorCode } from '../../index.ts'
import { CliError, EXIT } from './exit.ts'
import { redactSecrets } from './secret.ts'

/** Converts an expected library error to a redacted `CliError`. Returns other errors unchanged. */
export function toCliError(error: unknown, url: string | undefined): unknown {
  if (error instanceof CliError) return error
  const code = exitCodeFor(error)
  if (code === undefined) return error
  const { message } = error as Error
  const rewrite = MESSAGE_REWRITES.find(([pattern]) => pattern.test(message))?.[1]
  if (rewrite !== undefined) return new CliError(code, rewrite(message, url ?? ''))
  return new CliError(code, redactSecrets(message, url ?? ''))
}

const MISSING_SCHEME = 'the URL has no scheme, such as redis://, rediss:// or sqlite:.'
const MISSING_DRIVER = /the package (\w+), which is not installed/

/** Replaces messages written for API users with advice that applies to the CLI. */
const MESSAGE_REWRITES: readonly (readonly [RegExp, (message: string, url: string) => string])[] = [
  [
    /^No engine supports /,
    (message, url) => {
      // "host:6379" parses as a URL with the scheme "host:".
      const isHost = /^[\w.-]+(:\d+)?(\/\d*)?$/.test(url)
      if (isHost) return `${MISSING_SCHEME} Did you mean redis://${url}?`
      const scheme = /^No engine supports ([^ ]+:) URLs/.exec(message)?.[1]
      if (scheme === undefined) return MISSING_SCHEME
      return `${scheme} URLs are not supported. See --url in holdfast run --help.`
    },
  ],
  [
    MISSING_DRIVER,
    (message, url) => {
      const driver = MISSING_DRIVER.exec(message)?.[1]
      const scheme = url.split(':')[0]?.toLowerCase().replace('postgresql', 'postgres')
      return (
        `${scheme}:// URLs require the ${driver} package. Run "npm install ${driver}", or ` +
        `"npm install --global ${driver}" if holdfast is installed globally.`
      )
    },
  ],
  [
    /has no node:sqlite/,
    (message) =>
      `${/^This Node \([^)]*\)/.exec(message)?.[0] ?? 'This Node'} has no built-in SQLite. ` +
      'Upgrade to Node 22.13 or newer, or set HOLDFAST_URL to a server such as ' +
      'redis://host:6379 or postgres://user:password@host/database. If holdfast is installed ' +
      `globally, you can also run: npm install --global ${/npm install (\S+)/.exec(message)?.[1]}. ` +
      'In a project, omit --global.',
  ],
  [
    /^connect failed on sqlite: .*(cannot be created|\b(ENOENT|EACCES|EROFS|EPERM|ENOTDIR)\b)/,
    (message, url) => {
      if (url !== '') return redactSecrets(message, url)
      const path = /'([^']+)'|"([^"]+)"/.exec(message)
      return (
        `cannot create or write the default database file (${path?.[1] ?? path?.[2] ?? message}). ` +
        'Set HOLDFAST_URL to a writable file, such as sqlite:/path/to/locks.db, or to a server URL.'
      )
    },
  ],
]

/** Distinguishes the library's argument validation from a TypeError or RangeError due to a bug. */
const VALIDATION_MESSAGES: readonly RegExp[] = [
  /^[a-z][\w.]*( \+ \w+)? must /i,
  /^(A|The) \w+:? URL /,
  /^A quorum has /,
  /^The SQLite path /,
  /^The file that the /,
]

function exitCodeFor(error: unknown): number | undefined {
  if (!(error instanceof Error)) return undefined
  const isValidation = VALIDATION_MESSAGES.some((pattern) => pattern.test(error.message))
  if (isValidation && (error instanceof TypeError || error instanceof RangeError)) return EXIT.usage
  const { code } = error as { code?: unknown }
  if (
    code === 'HOLDFAST_UNSUPPORTED' &&
    /^(No engine supports|The connection URL)/.test(error.message)
  ) {
    return EXIT.usage
  }
  return typeof code === 'string' && Object.hasOwn(EXIT_CODES, code)
    ? EXIT_CODES[code as ErrorCode]
    : undefined
}

/**
 * Exhaustive, so that a new error code fails to compile instead of showing users a stack trace.
 * `undefined` marks errors that only a bug in the CLI can cause.
 */
const EXIT_CODES: Readonly<Record<ErrorCode, number | undefined>> = {
  HOLDFAST_ACQUIRE_TIMEOUT: EXIT.timeout,
  HOLDFAST_LEASE_LOST: EXIT.lost,
  HOLDFAST_SHAPE_MISMATCH: EXIT.mismatch,
  HOLDFAST_UNSUPPORTED: EXIT.unavailable,
  HOLDFAST_ENGINE_FAILED: EXIT.unavailable,
  HOLDFAST_TOO_FEW_REPLICAS: EXIT.unavailable,
  HOLDFAST_NO_QUORUM: EXIT.unavailable,
  HOLDFAST_OVERLOADED: EXIT.unavailable,
  HOLDFAST_STALE_FENCE: undefined,
  HOLDFAST_DEADLOCK: undefined,
  HOLDFAST_CLOSED: undefined,
  HOLDFAST_RESULT_NOT_STORED: undefined,
  HOLDFAST_FINGERPRINT_MISMATCH: undefined,
}
