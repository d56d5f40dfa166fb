import { cpSync, symlinkSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, it } from 'vitest'
import { findFiles } from '../../scripts/build/find-files.mjs'
import { MORE_TESTS, obviousTests } from '../../scripts/obvious-tests.mjs'
import { temporaryFolder } from '../../scripts/servers/reaper.mjs'
import { root, run } from '../support/package/packed.ts'

it.each([
  ['src/cli/run/cron.ts', 'test/cli/cron.test.ts'],
  ['src/cli/run/execute.ts', 'test/cli/run.test.ts'],
  ['src/cli/run/watchdog.ts', 'test/cli/watchdog.test.ts'],
  ['src/cli/commands/status/format.ts', 'test/cli/status.test.ts'],
  ['src/engines/mysql/guard.ts', 'test/engines/mysql'],
  ['src/engines/redis/commands/errors.ts', 'test/engines/redis/errors.test.ts'],
  ['src/engines/kit/poll-plan.ts', 'test/engines/kit'],
])('test:changed selects for %s: %s', (file, test) => {
  expect(obviousTests(file)).toContain(test)
})

it.each(['src/core/contract/errors.ts', 'README.md'])('selects no server test for %s', (file) => {
  expect(obviousTests(file)).toEqual([])
})

it.each([
  ['src/core/locks/get-or-create.ts', ['src/core', 'src/core/locks']],
  ['src/core/locks/deleted/file.ts', ['src/core', 'src/core/locks']],
  ['test/cli/run.test.ts', ['test/cli']],
])('test:changed selects for %s only tests in %j', (file, folders) => {
  const listed = run(process.execPath, ['scripts/test-changed.mjs', '--list', file], root)
  expect(new Set(listed.trim().split('\n').map(dirname))).toEqual(new Set(folders))
})

it('test:changed selects nothing in a clean clone that has one commit', () => {
  const clone = join(temporaryFolder('holdfast-shallow-'), 'clone')
  symlinkSync(join(root, 'node_modules'), join(clone, '../node_modules'), 'junction')
  for (const file of [
    'scripts/test-changed.mjs',
    'scripts/obvious-tests.mjs',
    'scripts/build/find-files.mjs',
  ]) {
    cpSync(join(root, file), join(clone, file))
  }
  const settings = ['user.name=a', 'user.email=a@example.com', 'commit.gpgsign=false']
  for (const command of ['init', 'add .', 'commit -m first']) {
    run('git', [...settings.flatMap((each) => ['-c', each]), ...command.split(' ')], clone)
  }
  expect(run(process.execPath, ['scripts/test-changed.mjs'], clone)).toMatch(/^No changed file/)
})

it('lists only tests that exist', () => {
  const tests = findFiles(root, '{src,test}/**/*.test.ts')
  const listed = MORE_TESTS.flatMap(([, paths]) => paths)
  expect(listed.filter((path) => !tests.some((test) => test.startsWith(path)))).toEqual([])
})
