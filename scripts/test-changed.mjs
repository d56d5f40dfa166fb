/**
 * Runs the tests most likely to find a fault in the changed files: the unit tests of `npm test` that
 * import them, directly or not, and a few others. It uses the working tree, or the last commit if
 * the tree is clean.
 *
 *   npm run test:changed
 *   npm run test:changed -- src/core/lease/lease.ts      as if this file had changed
 *   npm run test:changed -- --list                       only print the test files
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { relative, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { createVitest } from 'vitest/node'
// Vitest follows imports through the generated modules, so they must exist.
import './build/embed.mjs'

const root = fileURLToPath(new URL('..', import.meta.url))

/**
 * Tests that imports cannot select. Nothing imports Lua or SQL files, and nearly every test with a
 * server imports nearly all of `src`. Every matching pattern applies.
 * @type {readonly (readonly [RegExp, readonly string[]])[]}
 */
const MORE_TESTS = [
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
  [/^src\/connect\//, ['test/connect']],
  [/^src\/nestjs\//, ['test/ecosystem/nestjs']],
  [/^src\/cli\//, ['test/cli/help-and-startup.test.ts']],
]

/** @returns {string[]} */
function changedFiles() {
  /** @type {(...args: string[]) => string[]} */
  const git = (...args) =>
    execFileSync('git', args, { cwd: root, encoding: 'utf8' }).split('\n').filter(Boolean)
  const inTree = [
    ...git('diff', '--name-only', 'HEAD'),
    ...git('ls-files', '--others', '--exclude-standard'),
  ]
  return inTree.length > 0 ? inTree : git('diff', '--name-only', 'HEAD~1', 'HEAD')
}

/**
 * The files that `vitest related` selects among the unit tests of `npm test`.
 * @param {string[]} related
 */
async function relatedUnitTests(related) {
  process.env['HOLDFAST_TEST_TIER'] = 'main'
  const vitest = await createVitest('test', { root, related, project: 'unit*', watch: false })
  try {
    const found = await vitest.getRelevantTestSpecifications()
    return found.map(({ moduleId }) => relative(root, moduleId))
  } finally {
    await vitest.close()
  }
}

const { values, positionals } = parseArgs({
  options: { list: { type: 'boolean' } },
  allowPositionals: true,
})
// The run itself includes files of both tiers.
const env = { ...process.env, HOLDFAST_TEST_TIER: undefined }
const files = (positionals.length > 0 ? positionals : changedFiles()).map((file) =>
  relative(root, resolve(root, file)),
)
const sources = files.filter((file) => !file.endsWith('.test.ts'))
const tests = new Set([
  ...files.filter((file) => file.endsWith('.test.ts') && existsSync(resolve(root, file))),
  ...(sources.length > 0 ? await relatedUnitTests(sources) : []),
  ...MORE_TESTS.flatMap(([pattern, more]) =>
    sources.some((one) => pattern.test(one)) ? more : [],
  ),
])
if (tests.size === 0) {
  console.log('No changed file has a quick test. `npm run check` covers the rest.')
} else if (values.list) {
  console.log([...tests].sort().join('\n'))
} else {
  const { status } = spawnSync(
    process.execPath,
    ['node_modules/vitest/vitest.mjs', 'run', ...tests],
    { cwd: root, env, stdio: 'inherit' },
  )
  process.exitCode = status ?? 1
}
