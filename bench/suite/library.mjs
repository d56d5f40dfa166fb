// The builds to measure. They are passed in the environment, which worker processes inherit.
import { existsSync, readFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'

const { env } = process
const root = fileURLToPath(new URL('../..', import.meta.url))

/** `--library`, or `dist`. */
export const libraryFolder = env.HOLDFAST_BENCH_LIBRARY ?? join(root, 'dist')

/** @type {{ folder: string, label: string }[]} */
export const against = JSON.parse(env.HOLDFAST_BENCH_AGAINST ?? '[]')

/**
 * Reads the package.json beside a build, or this checkout's if the build was copied without one.
 * @param {string} build
 */
export function manifestOf(build) {
  const file = [join(build, '../package.json'), join(root, 'package.json')].find(existsSync)
  return JSON.parse(readFileSync(file, 'utf8'))
}

const CONDITIONS = ['node', 'module-sync', 'import', 'default']

/**
 * The URL that an `import` of the package resolves to. Node cannot resolve a package's exports
 * from another folder without a flag.
 * @param {string} build
 */
export function entryPoint(build, subpath = '.') {
  let target = manifestOf(build).exports[subpath]
  while (typeof target !== 'string') {
    target = Object.entries(target).find(([condition]) => CONDITIONS.includes(condition))[1]
  }
  return pathToFileURL(join(build, relative('dist', target))).href
}
