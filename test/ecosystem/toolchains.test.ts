// @module-tag ecosystem
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { expectCommonjsToRun, typeErrors, writeConsumer } from '../support/consumer.ts'
import { ecosystemModules } from '../support/ecosystem.ts'
import { cleanEnvironment, installAlone, pack, root, run } from '../support/packed.ts'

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

it.each([
  ['typescript52', 'nodenext'],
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

describe('jest', () => {
  it('loads the package with the default config, and detects no open handles', () => {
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
    `
    writeFileSync(join(alone, 'locks.test.js'), test)
    const jest = join(ecosystemModules, '.bin/jest')
    const options = { cwd: alone, encoding: 'utf8', env: cleanEnvironment() } as const
    const found = spawnSync(jest, ['--rootDir', alone, '--detectOpenHandles'], options)
    expect(found).toMatchObject({ status: 0, stderr: expect.not.stringContaining('open handle') })
  })
})
