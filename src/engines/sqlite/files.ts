import { homedir, userInfo } from 'node:os'
import { isAbsolute, join, resolve } from 'node:path'
import { formatValue } from '../../core/options/options.ts'
import { fileError } from './driver/errors.ts'
import { machinePath } from './platform/machine-path.ts'

/** Where locks are kept when no path is given: in the user's state directory. */
export function defaultPath(
  platform: string = process.platform,
  env: Readonly<Record<string, string | undefined>> = process.env,
  homes: readonly (() => string)[] = [homedir, () => userInfo().homedir],
): string {
  const tail = ['holdfast', 'locks.db'] as const
  if (platform === 'win32') {
    return join(env['LOCALAPPDATA'] ?? join(homeOf(homes), 'AppData', 'Local'), ...tail)
  }
  if (platform === 'darwin') return join(homeOf(homes), 'Library', 'Application Support', ...tail)
  const state = env['XDG_STATE_HOME']
  // A relative path there must be ignored, says the convention.
  const base = state?.startsWith('/') === true ? state : join(homeOf(homes), '.local', 'state')
  return join(base, ...tail)
}

/** Whether locks are kept there when nobody says where. */
export function isDefaultPath(path: string): boolean {
  try {
    return path === defaultPath()
  } catch {
    return false
  }
}

/** A relative home, as of an empty HOME, would be another folder for each working directory. */
function homeOf(homes: readonly (() => string)[]): string {
  let cause: unknown
  for (const ask of homes) {
    try {
      const home = ask()
      if (isAbsolute(home)) return home
    } catch (error) {
      cause = error
    }
  }
  throw fileError(
    'connect',
    'no path was given, and this user has no home directory; give the path of a file, such as ' +
      'sqlite:/var/lib/jobs/locks.db, or set HOME',
    { cause },
  )
}

/** The absolute path that a path or a `sqlite:` URL means. Nothing in it is percent-decoded. */
export function readPath(given: unknown): string {
  if (typeof given !== 'string')
    throw new TypeError(`path must be a string, got ${formatValue(given)}.`)
  // Whitespace around a URL is no part of it; a plain path may end with anything.
  const url = /^\s*sqlite:/i.test(given) ? given.trim() : given
  if (/^sqlite:\/\/machine$/i.test(url)) return machinePath()
  const path = url.replace(/^sqlite:(\/\/(?=\/|$))?/i, '')
  if (path === '') return defaultPath()
  if (path.includes('\0'))
    throw new RangeError(`path must not hold NUL, got ${formatValue(given)}.`)
  if (path === ':memory:' || /^(file|sqlite):/i.test(path) || path.startsWith('//')) {
    throw new RangeError(
      `path must be a path of a file such as ./locks.db, got ${formatValue(given)}. ` +
        'For locks within one process use memory:.',
    )
  }
  return resolve(path)
}
