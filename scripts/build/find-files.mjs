// @ts-check
import { globSync } from 'node:fs'
import { join, matchesGlob, relative, resolve, sep } from 'node:path'

/** Unlike `**`, this also matches hidden files, and the files under one hidden folder. */
export const EVERY_FILE = '{**,**/.*/**}/{*,.*}'

/**
 * The files that match, outside any `node_modules`. `globSync` alone also returns folders, in no
 * fixed order, and with backslashes on Windows. A wildcard does not match a leading dot.
 * @param {string} folder
 * @param {string | readonly string[]} patterns
 * @param {readonly string[]} [exclude] Patterns of files, and of folders that a wildcard must not enter.
 * @returns {string[]} Sorted paths from `folder`, with forward slashes.
 */
export function findFiles(folder, patterns, exclude = []) {
  /** @param {import('node:fs').Dirent} entry */
  const pathOf = (entry) => relative(folder, join(entry.parentPath, entry.name))
  // `globSync` ignores patterns in `exclude` if the folder's own path has brackets.
  /** @param {import('node:fs').Dirent} entry */
  const isExcluded = (entry) =>
    entry.name === 'node_modules' || exclude.some((pattern) => matchesGlob(pathOf(entry), pattern))
  return globSync(patterns, { cwd: resolve(folder), exclude: isExcluded, withFileTypes: true })
    .filter((entry) => entry.isFile() && !isExcluded(entry))
    .map((entry) => pathOf(entry).replaceAll(sep, '/'))
    .sort()
}
