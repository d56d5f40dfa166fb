import type { InputError } from '../../../core/options/validation.ts'
import type { EngineError, ErrorCode, UnsupportedError } from '../../../index.ts'
import { withoutValue } from './echo.ts'
import { CliError, EXIT } from './exit.ts'
import { isDefaultFile, redactSecrets } from './secret.ts'

/** Converts an expected library error to a redacted `CliError`. Returns other errors unchanged. */
export function toCliError(error: unknown, url: string): unknown {
  if (error instanceof CliError) return error
  const code = exitCodeFor(error)
  if (code === undefined) return error
  const advice = adviceFor(error as Error, url)
  const message = advice ?? redactSecrets((error as Error).message, url)
  return new CliError(code, code === EXIT.usage ? withoutValue(message) : message)
}

const MISSING_SCHEME = 'the URL has no scheme, such as redis://, rediss:// or sqlite:.'
const UNUSABLE_PATH: readonly unknown[] = [
  'EACCES',
  'EEXIST',
  'ENOENT',
  'ENOTDIR',
  'EPERM',
  'EROFS',
]

/** Replaces messages written for API users with advice that applies to the CLI. */
function adviceFor(error: Error, url: string): string | undefined {
  const { missingPackage, unknownScheme, engine, operation } = error as Partial<
    Omit<UnsupportedError, 'name'> & EngineError
  >
  if (missingPackage !== undefined) return installAdvice(missingPackage, url)
  const { code, path } = (error.cause ?? {}) as NodeJS.ErrnoException
  if (
    isDefaultFile(url) &&
    engine === 'sqlite' &&
    operation === 'connect' &&
    UNUSABLE_PATH.includes(code)
  ) {
    return (
      `cannot create or write the default database file (${code}: ${path ?? error.message}). ` +
      'Set HOLDFAST_URL to a writable file, such as sqlite:/path/to/locks.db, or to a server URL.'
    )
  }
  if (unknownScheme === undefined) return undefined
  // "host:6379" parses as a URL with the scheme "host:".
  if (/^[\w.-]+(:\d+)?(\/\d*)?$/.test(url)) return `${MISSING_SCHEME} Did you mean redis://${url}?`
  if (unknownScheme === '') return MISSING_SCHEME
  return `${unknownScheme}: URLs are not supported. See --url in holdfast run --help.`
}

function installAdvice(name: string, url: string): string {
  const scheme = url.split(':')[0]?.toLowerCase().replace('postgresql', 'postgres')
  return (
    `${scheme}:// URLs require the ${name} package. Run "npm install ${name}", or ` +
    `"npm install --global ${name}" if holdfast is installed globally.`
  )
}

function exitCodeFor(error: unknown): number | undefined {
  if (!(error instanceof Error)) return undefined
  const { code, isInvalidInput } = error as InputError & { code?: unknown }
  if (isInvalidInput) return EXIT.usage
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
