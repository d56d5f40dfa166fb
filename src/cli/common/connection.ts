import { connect, type ErrorCode, type Holdfast, type HoldfastOptions } from '../../index.ts'
import { readEnv } from '../../system/env.ts'
import { type Arguments, textOf } from './arguments.ts'
import { CliError, EXIT, usageError } from './exit.ts'
import { hasSecret, isMasked, withoutSecrets } from './secret.ts'

/** Where the locks are: the URL of the call, or `undefined` for the file of this machine. */
export function urlOf(args: Arguments, env: NodeJS.ProcessEnv): string | undefined {
  const url = textOf(args, 'url')?.trim() ?? readEnv('HOLDFAST_URL', env)
  if (url === undefined) return undefined
  if (url === '') {
    throw usageError('the URL (--url or HOLDFAST_URL) is empty: give one, or leave it out.')
  }
  if (/^memory:/i.test(url)) {
    throw usageError('memory: locks live within one process and are gone when it ends.')
  }
  if (isMasked(url)) {
    throw usageError(
      'the URL has *** in place of its password, as holdfast run --url hands it to its command. ' +
        'Put the whole URL into HOLDFAST_URL for holdfast run: it is handed on as it is.',
    )
  }
  // The list of processes shows the arguments of each to everybody on the machine.
  if (hasSecret(textOf(args, 'url') ?? '')) process.title = 'holdfast'
  return url
}

/** Connects, with the exit codes and masked messages of the command line. */
export async function open(
  url: string | undefined,
  options: HoldfastOptions = {},
): Promise<Holdfast> {
  return await explained(url, async () => await connect(url ?? 'sqlite:', options))
}

/** Runs `work`; what the library throws becomes the line and the exit code of the command line. */
export async function explained<T>(url: string | undefined, work: () => Promise<T>): Promise<T> {
  try {
    return await work()
  } catch (error) {
    throw asCliError(error, url)
  }
}

/** The library's error as one line without secrets, with its exit code. */
export function asCliError(error: unknown, url: string | undefined): unknown {
  if (error instanceof CliError) return error
  const code = exitCodeOf(error)
  if (code === undefined) return error
  const { message } = error as Error
  const advice = ADVICE.find(([problem]) => problem.test(message))?.[1]
  if (advice !== undefined) return new CliError(code, advice(message, url ?? ''))
  return new CliError(code, withoutSecrets(message, url ?? ''))
}

const WITHOUT_SCHEME = 'the URL has no scheme, such as redis://, rediss:// or sqlite:.'

/** What helps at a command line, where the words of the library are for programs. */
const ADVICE: readonly (readonly [RegExp, (message: string, url: string) => string])[] = [
  [
    /^No engine serves /,
    (message, url) => {
      // A port looks like what stands behind a scheme.
      const isHost = /^[\w.-]+(:\d+)?(\/\d*)?$/.test(url)
      if (isHost) return `${WITHOUT_SCHEME} Did you mean redis://${url}?`
      const scheme = /^No engine serves ([^ ]+:) URLs/.exec(message)?.[1]
      if (scheme === undefined) return WITHOUT_SCHEME
      return `nothing here serves ${scheme} URLs. See --url in holdfast run --help.`
    },
  ],
  [
    /by the package pg, which is not installed/,
    () =>
      'postgres:// needs the package pg. Beside a global holdfast: npm install --global pg; in a ' +
      'project: npm install pg.',
  ],
  [
    /has no node:sqlite/,
    (message) =>
      `${/^This Node \([^)]*\)/.exec(message)?.[0] ?? 'This Node'} brings no SQLite, which the ` +
      'default file needs. Any of these helps: the URL of a server in HOLDFAST_URL, such as ' +
      'redis://host:6379 or postgres://user:password@host/database; Node 22.13 or newer; ' +
      `beside a global holdfast: npm install --global ${/npm install (\S+)/.exec(message)?.[1]}.`,
  ],
  [
    /^connect failed on sqlite: .*(cannot be made|\b(ENOENT|EACCES|EROFS|EPERM|ENOTDIR)\b)/,
    (message, url) => {
      if (url !== '') return withoutSecrets(message, url)
      const path = /'([^']+)'|"([^"]+)"/.exec(message)
      return (
        `the default file cannot be made or written (${path?.[1] ?? path?.[2] ?? message}). Say ` +
        'where the locks are: HOLDFAST_URL=sqlite:/path/of/a/file, or the URL of a server.'
      )
    },
  ],
]

/** The library's own complaints about an argument, not mistakes inside it. */
const REFUSALS: readonly RegExp[] = [
  /^[a-z][\w.]*( \+ \w+)? must /i,
  /^(A|The) \w+:? URL /,
  /^A quorum has /,
  /^The file that the /,
]

function exitCodeOf(error: unknown): number | undefined {
  if (!(error instanceof Error)) return undefined
  const refuses = REFUSALS.some((words) => words.test(error.message))
  if (refuses && (error instanceof TypeError || error instanceof RangeError)) return EXIT.usage
  const { code } = error as { code?: unknown }
  if (code === 'HOLDFAST_UNSUPPORTED' && error.message.startsWith('No engine serves')) {
    return EXIT.usage
  }
  return typeof code === 'string' && Object.hasOwn(EXITS, code)
    ? EXITS[code as ErrorCode]
    : undefined
}

/**
 * Every code of the library, so that the types tell where a new one is missing: the user would see
 * a stack in place of a reason. `undefined` is what only a mistake of the command line can cause.
 */
const EXITS: Readonly<Record<ErrorCode, number | undefined>> = {
  HOLDFAST_ACQUIRE_TIMEOUT: EXIT.timeout,
  HOLDFAST_LEASE_LOST: EXIT.lost,
  HOLDFAST_SHAPE_MISMATCH: EXIT.mismatch,
  HOLDFAST_UNSUPPORTED: EXIT.unavailable,
  HOLDFAST_ENGINE_FAILED: EXIT.unavailable,
  HOLDFAST_TOO_FEW_REPLICAS: EXIT.unavailable,
  HOLDFAST_NO_QUORUM: EXIT.unavailable,
  HOLDFAST_STALE_FENCE: undefined,
  HOLDFAST_DEADLOCK: undefined,
  HOLDFAST_CLOSED: undefined,
}
