import { fileURLToPath } from 'node:url'
import { findFiles } from './build/find-files.mjs'

const root = fileURLToPath(new URL('..', import.meta.url))

/**
 * Tests that neither a file's folder nor its name selects. Every matching pattern applies.
 * @type {readonly (readonly [RegExp, readonly string[]])[]}
 */
export const MORE_TESTS = [
  [/\.lua$/, ['src/engines/redis']],
  [/\.sql$/, ['src/engines/postgres']],
  [
    /^src\/engines\/redis\//,
    ['test/engines/model/redis.test.ts', 'test/engines/redis/handoff.test.ts'],
  ],
  [
    /^src\/engines\/postgres\//,
    ['test/engines/model/postgres.test.ts', 'test/engines/postgres/guard.test.ts'],
  ],
  [/^src\/engines\/mongodb\//, ['test/engines/mongodb/storage.test.ts']],
  [/^src\/engines\/mysql\//, ['test/engines/mysql']],
  [/^src\/engines\/sqlite\//, ['test/engines/contract/sqlite.test.ts']],
  [/^src\/engines\/quorum\//, ['test/engines/quorum/simulated']],
  [/^src\/engines\/kit\//, ['test/engines/kit']],
  [/^src\/connect\//, ['test/connect']],
  [/^src\/nestjs\//, ['test/ecosystem/nestjs']],
  [/^src\/opentelemetry\//, ['test/opentelemetry']],
  [/^src\/ui\//, ['test/ecosystem/ui']],
  [/^src\/cli\//, ['test/cli/help-and-startup.test.ts']],
  [/^src\/cli\/(run\/|commands\/run\.ts)/, ['test/cli/run.test.ts', 'test/cli/cron.test.ts']],
]

/**
 * The unit tests in a source file's folder and its parents. Imports would select nearly every test,
 * because most tests import the entry point, which reaches the core and every engine.
 * @param {string} file relative to the repository, with forward slashes
 * @returns {string[]}
 */
export function nearbyUnitTests(file) {
  const [top, ...folders] = file.split('/').slice(0, -1)
  if (top !== 'src') return []
  const patterns = folders.map(
    (_, depth) => `src/${folders.slice(0, depth + 1).join('/')}/*.test.ts`,
  )
  return findFiles(root, patterns.length > 0 ? patterns : 'src/*.test.ts')
}

/**
 * The further tests and test folders that a reader would expect for a file.
 * @param {string} file relative to the repository, with forward slashes
 * @returns {string[]}
 */
export function obviousTests(file) {
  const listed = MORE_TESTS.flatMap(([pattern, tests]) => (pattern.test(file) ? tests : []))
  return [...new Set([...listed, ...namesakes(file)])].sort()
}

/**
 * The tests that are named after the file or one of its folders, in the same area of `test`.
 * @param {string} file
 */
function namesakes(file) {
  const [, area, rest] = /^src\/((?:engines\/|compat\/)?[^/]+)\/([^.]+)/.exec(file) ?? []
  if (rest === undefined) return []
  const patterns = rest.split('/').map((name) => `test/${area}/**/${name}.test.ts`)
  return findFiles(root, patterns)
}
