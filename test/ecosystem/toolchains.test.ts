// @module-tag full
// @module-tag ecosystem
import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { expectCommonjsToRun, typeErrors, writeConsumer } from '../support/package/consumer.ts'
import { ecosystemModules } from '../support/package/ecosystem.ts'
import { cleanEnvironment, installAlone, pack, root, run } from '../support/package/packed.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-toolchains-'))
const alone = join(folder, 'alone')
let tarball = ''

beforeAll(() => {
  tarball = pack(folder).tarball
  installAlone(tarball, alone)
  writeConsumer(folder, alone)
})

afterAll(() => rmSync(folder, { recursive: true, force: true }))

it('has correct types under every module resolution mode', () => {
  const report = run(join(ecosystemModules, '.bin/attw'), [tarball, '--no-emoji'], root)
  expect(report).toContain('No problems found')
  expect(report).toContain('"holdfast/testing"')
})

// TypeScript 5.2 cannot import the types of NestJS 12, an ES module, from CommonJS.
it('compiles the README with typescript52, as nodenext', {
  tags: ['oldest-nestjs'],
}, () => {
  const own = join(folder, 'nestjs-11')
  mkdirSync(own)
  writeConsumer(own, alone, join(root, 'test/ecosystem/nestjs'))
  expect(typeErrors(own, join(ecosystemModules, 'typescript52'), 'nodenext')).toEqual([])
})

it.each([
  ['typescript59', 'bundler'],
  ['typescript60', 'nodenext'],
  ['typescript60', 'dom'],
])('compiles the README with %s, as %s', (compiler, project) => {
  expect(typeErrors(folder, join(ecosystemModules, compiler), project)).toEqual([])
})

it.each([
  ['typescript52', 'commonjs'],
  ['typescript59', 'commonjs'],
  ['typescript60', 'commonjs-bundler'],
])('compiles and runs a CommonJS project with %s, as %s', (compiler, project) => {
  expectCommonjsToRun(folder, join(ecosystemModules, compiler), project)
})

/** A test body, given statements that install fake timers and advance them by three minutes. */
const jobTest = (install: string, advance: string): string => `
  const now = Date.UTC(2020, 0, 1, 0, 0, 30)
  ${install}
  const holdfast = await require('holdfast').connect('memory:')
  const minutes = []
  require('holdfast/schedule').schedule(holdfast, 'job', { cron: '* * * * *' }, ({ tick }) => {
    minutes.push(tick.getUTCMinutes())
  })
  ${advance}
  await holdfast.close()
  require('node:assert').equal(minutes.join(), '1,2,3')`

it("runs a schedule under node:test's fake timers", () => {
  const body = jobTest(
    `timers.enable({ apis: ['setTimeout', 'Date'], now })`,
    `for (let second = 0; second < 180; second++) {
      timers.tick(1000)
      await new Promise(setImmediate)
    }`,
  )
  const test = `require('node:test')('runs', async ({ mock: { timers } }) => { ${body} })`
  expect(run(process.execPath, ['--test-reporter=tap', '-e', test], alone)).toContain('# pass 1')
})

/** A test body that never advances its timers, and is refused often enough to be slowed down. */
const refusalsTest = `
  const holdfast = await require('holdfast').connect('memory:')
  const mutex = holdfast.mutex('m')
  const loop = async () => {
    for (let count = 0; count < 250; count++) await mutex.tryAcquire().catch(() => {})
  }
  const lease = await mutex.acquire()
  await loop()
  const closed = holdfast.close({ finishMs: 60_000 })
  await loop()
  await lease.release()
  await closed
  await loop()`

describe.each([
  ['before', ''],
  ['after', "require('holdfast')"],
])('a loop of refused calls ends under fake timers installed %s the import', (when, load) => {
  function writeTest(runner: string, install: string): string {
    const project = join(alone, `${runner}-${when}`)
    mkdirSync(project)
    const test = `test('ends', async () => { ${load}; ${install}; ${refusalsTest} })`
    const header = runner === 'node' ? "const test = require('node:test');" : ''
    writeFileSync(join(project, 'loop.test.js'), header + test)
    writeFileSync(join(project, 'package.json'), '{}')
    onTestFinished(() => rmSync(project, { recursive: true }))
    return project
  }

  it('with Jest', () => {
    const project = writeTest('jest', 'jest.useFakeTimers()')
    const args = ['--json', '--testTimeout=120000']
    expect(run(join(ecosystemModules, '.bin/jest'), args, project)).toContain('"numPassedTests":1')
  })

  it('with Vitest', () => {
    const project = writeTest('vitest', 'vi.useFakeTimers()')
    const report = join(project, 'report.json')
    const args = [
      'run',
      '--globals',
      '--reporter=json',
      `--outputFile=${report}`,
      '--testTimeout=120000',
    ]
    run(join(root, 'node_modules/.bin/vitest'), args, project)
    expect(readFileSync(report, 'utf8')).toContain('"numPassedTests":1')
  })

  it('with node:test', () => {
    const project = writeTest('node', 'test.mock.timers.enable()')
    const args = ['--test-reporter=tap', 'loop.test.js']
    expect(run(process.execPath, args, project)).toContain('# pass 1')
  })
})

describe('jest', () => {
  it('loads the package with the default config, runs a job, and detects no open handles', () => {
    const test = `
      const { connect, HoldfastError } = require('holdfast')
      const { memory } = require('holdfast/memory')
      test('takes a lock', async () => {
        const holdfast = await connect('memory:')
        expect(await holdfast.mutex('m').run(({ held }) => held)).toBe(true)
        await holdfast.close()
        await expect(connect('nobody:')).rejects.toBeInstanceOf(HoldfastError)
        expect(memory().name).toBe('memory')
        // This loads another chunk of the package on demand.
        await expect(connect('redis://localhost:none')).rejects.toThrow(TypeError)
      })
      test('runs a schedule under fake timers', async () => {
        ${jobTest('jest.useFakeTimers({ now })', 'await jest.advanceTimersByTimeAsync(180_000)')}
      })
    `
    writeFileSync(join(alone, 'locks.test.js'), test)
    const jest = join(ecosystemModules, '.bin/jest')
    const options = { cwd: alone, encoding: 'utf8', env: cleanEnvironment() } as const
    const found = spawnSync(
      jest,
      ['--rootDir', alone, '--detectOpenHandles', '--testTimeout=240000'],
      options,
    )
    expect(found).toMatchObject({ status: 0, stderr: expect.not.stringContaining('open handle') })
  })
})
