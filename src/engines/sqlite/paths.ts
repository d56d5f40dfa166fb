import { homedir, userInfo } from 'node:os'
import { isAbsolute, join, resolve } from 'node:path'
import { EngineError } from '../../core/contract/errors.ts'
import { formatValue } from '../../core/options/validation.ts'
import { machinePath } from './platform/machine-path.ts'

/** The per-user database in the platform's state directory. */
export function defaultPath(
  platform: string = process.platform,
  env: Readonly<Record<string, string | undefined>> = process.env,
  homeSources: readonly (() => string)[] = [homedir, () => userInfo().homedir],
): string {
  const tail = ['holdfast', 'locks.db'] as const
  if (platform === 'win32') {
    return join(env['LOCALAPPDATA'] ?? join(findHome(homeSources), 'AppData', 'Local'), ...tail)
  }
  if (platform === 'darwin') {
    return join(findHome(homeSources), 'Library', 'Application Support', ...tail)
  }
  const state = env['XDG_STATE_HOME']
  // The XDG Base Directory specification says to ignore a relative path.
  const base =
    state?.startsWith('/') === true ? state : join(findHome(homeSources), '.local', 'state')
  return join(base, ...tail)
}

export function isDefaultPath(path: string): boolean {
  try {
    return path === defaultPath()
  } catch {
    return false
  }
}

/** Skips relative paths, such as an empty HOME, which would depend on the working directory. */
function findHome(homeSources: readonly (() => string)[]): string {
  let cause: unknown
  for (const readHome of homeSources) {
    try {
      const home = readHome()
      if (isAbsolute(home)) return home
    } catch (error) {
      cause = error
    }
  }
  // Not `fileError`, whose module every program would then load.
  throw new EngineError({
    engine: 'sqlite',
    operation: 'connect',
    outcome: 'none',
    transient: false,
    problem:
      'no path was given, and this user has no home directory; use an explicit path, ' +
      'such as sqlite:/var/lib/jobs/locks.db, or set HOME',
    ...(cause === undefined ? {} : { cause }),
  })
}

/** Resolves a path or `sqlite:` URL to an absolute path, without percent-decoding. */
export function resolvePath(input: unknown, platform: string = process.platform): string {
  if (typeof input !== 'string') {
    throw new TypeError(`path must be a string, got ${formatValue(input)}.`)
  }
  // Only URLs are trimmed: a file name may end in whitespace.
  const url = /^\s*sqlite:/i.test(input) ? input.trim() : input
  if (/^sqlite:\/\/machine$/i.test(url)) return machinePath()
  let path = url.replace(/^sqlite:(\/\/(?=\/|$))?/i, '')
  // In sqlite://C:/locks.db and sqlite:///C:/locks.db, the path starts at the drive letter.
  if (platform === 'win32') path = path.replace(/^\/+(?=[a-z]:[/\\])/i, '')
  if (path === '') return defaultPath()
  if (path.includes('\0')) {
    throw new RangeError(`path must not contain NUL, got ${formatValue(input)}.`)
  }
  if (path === ':memory:' || /^(file|sqlite):/i.test(path) || path.startsWith('//')) {
    throw new RangeError(
      `path must be a file path such as ./locks.db, got ${formatValue(input)}. As a URL, ` +
        'write sqlite:./locks.db or sqlite:/path/to/locks.db. For ' +
        "locks within one process, use connect('memory:').",
    )
  }
  return resolve(path)
}
