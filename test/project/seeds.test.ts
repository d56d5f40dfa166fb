/** Random tests must give the same result in every run, unless `HOLDFAST_SEED` is set. */
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { afterEach, expect, it, vi } from 'vitest'
import { findFiles } from '../../scripts/build/find-files.mjs'
import { configuredSeed, randomFrom, seed } from '../support/random.ts'

const root = fileURLToPath(new URL('../../', import.meta.url))
const THIS_FILE = 'test/project/seeds.test.ts'

afterEach(() => {
  vi.unstubAllEnvs()
  vi.restoreAllMocks()
})

it.each([
  [undefined, 9000],
  ['', 9000],
  ['0', 0],
  ['3084447676', 3_084_447_676],
])('returns and prints the seed if HOLDFAST_SEED is %j', (text, value) => {
  vi.stubEnv('HOLDFAST_SEED', text)
  const log = vi.spyOn(console, 'log').mockImplementation(() => {})
  expect(seed(import.meta.url)).toBe(value)
  expect(log).toHaveBeenCalledWith(expect.stringContaining(`HOLDFAST_SEED=${value} npx vitest run`))
})

it.each(['random', '1.5', ' ', '1'.repeat(20)])('rejects the seed %j', (text) => {
  vi.stubEnv('HOLDFAST_SEED', text)
  expect(() => seed(import.meta.url)).toThrow(/^HOLDFAST_SEED must be an integer/)
})

it.each([1, 2])('seeds Math.random for each unit test (test %i)', () => {
  expect(Math.random()).toBe(randomFrom(configuredSeed())())
})

it('finds no file that reads HOLDFAST_SEED itself or lets fast-check draw a seed', () => {
  const ignore = ['test/support/random.ts', THIS_FILE]
  const files = findFiles(root, ['src/**/*.test.ts', 'test/**/*.ts'], ignore)
  expect(files.length).toBeGreaterThan(100)
  const offenders = files.filter((file) => {
    const text = readFileSync(root + file, 'utf8')
    const isUnseeded =
      /\bfc\.(assert|check|sample)\(/.test(text) && !/\b(s|chooseS)eed\(/.test(text)
    return isUnseeded || /env\W+HOLDFAST_SEED/.test(text)
  })
  expect(offenders).toEqual([])
})
