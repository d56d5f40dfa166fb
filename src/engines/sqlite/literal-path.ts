import { existsSync } from 'node:fs'
import type { Finding } from '../../core/contract/finding.ts'
import { warnIgnoredParameters } from '../shared/url-warnings.ts'
import { resolvePath } from './paths.ts'

type Mistake = readonly [pattern: RegExp, problem: string]

/** These make the path relative, so each working directory would get its own locks. */
const PATH_MISTAKES: readonly Mistake[] = [
  [/^~[\w.-]*([/\\]|$)/, 'starts with "~", which only a shell expands'],
  [/^(\$[{(]?[a-z_]|%\w+%|%[htS]\/)/i, 'starts with an unexpanded variable'],
]

const URL_MISTAKES: readonly Mistake[] = [
  [/^[\s"']/, 'starts with a space or a quote'],
  [/^\/+~\//, 'starts with "~", which only a shell expands'],
  [/^(?!\.\/).*(\$\{\w+\}|\/\$[A-Z_]+\b)/, 'contains an unexpanded variable'],
  [/\?\w+=[^/]*$/, 'has a parameter that would become part of the file name'],
  [
    /\s#(\s.*|[^/.]*)$|[\r\n]/,
    'has a comment or second line that would become part of the file name',
  ],
]

/**
 * Rejects a path that was probably not meant literally. Expanding it is not safe, because early
 * 0.1.0 builds would use another file for the same setting. If their file exists, it stays in use
 * and the result is a finding.
 */
export function checkLiteralPath(input: string, resolved: string): Finding | undefined {
  const path = input.replace(/^sqlite:/i, '')
  const mistakes = path === input ? PATH_MISTAKES : [...PATH_MISTAKES, ...URL_MISTAKES]
  const problem = mistakes.find(([pattern]) => pattern.test(path))?.[1]
  if (problem === undefined) return undefined
  const seen = `The SQLite path ${JSON.stringify(path.replace(/[\r\n].*/s, '…'))} ${problem}.`
  const example = 'a plain absolute path, such as sqlite:/home/app/locks.db'
  if (!existsSync(resolved)) {
    const literal = /^[~$%]/.test(path) ? ' For a folder with that literal name, prepend "./".' : ''
    throw new RangeError(`${seen} Write ${example}.${literal}`)
  }
  return {
    code: 'literal-path',
    severity: 'danger',
    seen: `${seen} The existing file ${JSON.stringify(resolved)} is used.`,
    endangers: 'A process with another working directory or spelling may use different locks.',
    advice: `Stop the processes that use it, then give them all ${example}.`,
  }
}

/** These ask for another database, or for a protection that the file would not have. */
const UNSAFE_TO_IGNORE = /^(mode|vfs|immutable|read_?only|key|password)$/i

/** Removes harmless parameters with a warning, and leaves any others to `checkLiteralPath`. */
export function dropIgnoredParameters(url: string): string {
  const query = /\?\w+=[^/#\r\n]*$/.exec(url)?.[0]
  if (query === undefined || existsSync(resolvePath(url))) return url
  const names = [...new URLSearchParams(query).keys()]
  if (names.some((name) => UNSAFE_TO_IGNORE.test(name))) return url
  warnIgnoredParameters('SQLite', query, () => true)
  return url.slice(0, -query.length)
}
