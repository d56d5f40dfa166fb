/**
 * Bundles the tests of one group with the instrumented sources, in Stryker's sandbox. Node can then
 * import them directly, and each test file again without the sources that the files share.
 */
import { resolve } from 'node:path'
import { build } from 'rolldown'
import { entryPoints } from '../scripts/build/entry-points.mjs'
import { findFiles } from '../scripts/build/find-files.mjs'
import { GROUPS } from './groups.mjs'

const files = GROUPS[process.argv[2]].tests.flatMap((pattern) => {
  const found = findFiles('.', pattern)
  if (found.length === 0) throw new Error(`No test file matches ${pattern}. Update groups.mjs.`)
  return found
})
const sources = new Map(
  entryPoints.map(({ specifier, path }) => [specifier, resolve(`src/${path}.ts`)]),
)

/**
 * The number keeps the order of the group's list.
 * @param {string} file
 * @param {number} index
 */
const bundleName = (file, index) =>
  `${String(index).padStart(2, '0')}-${file.replaceAll('/', '_').replace(/\.ts$/, '')}`

/** @param {string} id */
const isPackage = (id) => /^[@a-z]/.test(id) && !id.endsWith('.ts')

await build({
  input: Object.fromEntries(files.map((file, index) => [bundleName(file, index), file])),
  platform: 'node',
  treeshake: false,
  logLevel: 'silent',
  plugins: [
    {
      name: 'packages',
      resolveId: (id) => sources.get(id) ?? (isPackage(id) ? { id, external: true } : null),
    },
  ],
  output: {
    dir: 'bundles',
    keepNames: true,
    // Otherwise a module that only one test file imports would be part of that file.
    codeSplitting: { groups: [{ name: 'shared', test: (id) => !id.endsWith('.test.ts') }] },
  },
})
