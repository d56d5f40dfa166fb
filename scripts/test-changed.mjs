/**
 * Runs the tests most likely to find a fault in the changed files, in about half a minute. It uses
 * the working tree, or the last commit if the tree is clean.
 *
 *   npm run test:changed
 *   npm run test:changed -- src/core/lease/lease.ts      as if this file had changed
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { fileURLToPath } from 'node:url'

const root = fileURLToPath(new URL('..', import.meta.url))

/**
 * The tests for each source file. The first matching pattern applies.
 * @type {readonly (readonly [RegExp, readonly string[]])[]}
 */
const TESTS_BY_SOURCE = [
  [
    /^src\/engines\/redis\//,
    ['src/engines/redis', 'test/engines/model/redis.test.ts', 'test/engines/redis/handoff.test.ts'],
  ],
  [
    /^src\/engines\/postgres\//,
    [
      'src/engines/postgres',
      'test/engines/model/postgres.test.ts',
      'test/engines/postgres/guard.test.ts',
    ],
  ],
  [/^src\/engines\/mongodb\//, ['src/engines/mongodb', 'test/engines/mongodb/storage.test.ts']],
  [/^src\/engines\/mysql\//, ['src/engines/mysql', 'test/engines/mysql']],
  [/^src\/engines\/sqlite\//, ['src/engines/sqlite', 'test/engines/contract/sqlite.test.ts']],
  [
    /^src\/engines\/quorum\//,
    ['test/engines/contract/quorum-memory.test.ts', 'test/engines/quorum/simulated'],
  ],
  [
    /^src\/(core|system|engines\/memory)\//,
    ['src/core', 'src/system', 'test/engines/contract/memory.test.ts'],
  ],
  [/^src\/cli\//, ['src/cli', 'test/cli/help-and-startup.test.ts']],
  [/^src\/testing\//, ['src/testing', 'test/engines/contract/memory.test.ts']],
  [/^src\/compat\/([\w-]+)\//, ['src/compat', 'test/compat/web-locks/memory.test.ts']],
  [/^src\/(schedule)\//, ['src/schedule']],
  [/^src\/(ui)\//, ['src/ui']],
  [/^src\/(opentelemetry)\//, ['src/opentelemetry']],
  [/^src\//, ['src/index.test.ts']],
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

const named = process.argv.slice(2)
const files = named.length > 0 ? named : changedFiles()
const tests = new Set(
  files.flatMap((file) => {
    if (file.endsWith('.test.ts')) return existsSync(`${root}/${file}`) ? [file] : []
    return TESTS_BY_SOURCE.find(([pattern]) => pattern.test(file))?.[1] ?? []
  }),
)
if (tests.size === 0) {
  console.log('No changed file has a quick test. `npm run check` covers the rest.')
} else {
  const { status } = spawnSync(
    process.execPath,
    ['node_modules/vitest/vitest.mjs', 'run', ...tests],
    { cwd: root, stdio: 'inherit' },
  )
  process.exitCode = status ?? 1
}
