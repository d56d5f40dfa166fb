// The builds to measure. They are passed in the environment, which worker processes inherit.
import { join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'

const { env } = process

/** `--library`, or `dist`. */
export const libraryFolder =
  env.HOLDFAST_BENCH_LIBRARY ?? fileURLToPath(new URL('../../dist', import.meta.url))

/** @type {{ folder: string, label: string }[]} */
export const against = JSON.parse(env.HOLDFAST_BENCH_AGAINST ?? '[]')

/**
 * The URL of the module that an `import` of the package resolves to.
 * @param {string} build
 */
export function entryPoint(build, subfolder = '') {
  return pathToFileURL(join(build, subfolder, 'index.mjs')).href
}
