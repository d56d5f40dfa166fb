import { globSync } from 'tinyglobby'
import { expect, it } from 'vitest'
import { MORE_TESTS, obviousTests } from '../../scripts/obvious-tests.mjs'
import { root } from '../support/package/packed.ts'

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

it('lists only tests that exist', () => {
  const tests = globSync('{src,test}/**/*.test.ts', { cwd: root, ignore: ['**/node_modules/**'] })
  const listed = MORE_TESTS.flatMap(([, paths]) => paths)
  expect(listed.filter((path) => !tests.some((test) => test.startsWith(path)))).toEqual([])
})
