// @module-tag posix
import { spawnSync } from 'node:child_process'
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { cleanEnvironment, root, run } from '../support/package/packed.ts'

const SCRIPT = 'scripts/install/setup.mjs'
const INSTALLED = { status: 0, output: 'Installing the locked dependencies (npm ci)...\n' }

/** A project with the script, whose only dependency is a local tarball. */
function bareClone() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast clone-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  cpSync(join(root, SCRIPT), join(folder, SCRIPT))
  const manifest = join(folder, 'package.json')
  const tool = join(folder, 'node_modules/tool')
  return {
    folder,
    tool,
    toolVersion: () => JSON.parse(readFileSync(join(tool, 'package.json'), 'utf8')).version,
    /** Changes the lock file but not node_modules, as `git pull` does. */
    lock(version: string) {
      writeFileSync(manifest, JSON.stringify({ name: 'tool', version }))
      run('npm', ['pack', '--silent'], folder)
      const resolved = `file:tool-${version}.tgz`
      const project = { devDependencies: { tool: resolved } }
      const packages = { '': project, 'node_modules/tool': { version, resolved, dev: true } }
      writeFileSync(manifest, JSON.stringify(project))
      writeFileSync(
        join(folder, 'package-lock.json'),
        JSON.stringify({ lockfileVersion: 3, packages }),
      )
    },
    setUp(...flags: string[]) {
      const { status, stdout, stderr } = spawnSync(process.execPath, [...flags, SCRIPT], {
        cwd: folder,
        env: { ...cleanEnvironment(), NODE_ENV: 'production' },
        encoding: 'utf8',
      })
      return { status, output: stdout + stderr }
    },
  }
}

it('installs dependencies that are missing, out of date or deleted, and is otherwise silent', () => {
  const clone = bareClone()
  for (const version of ['1.0.0', '2.0.0']) {
    clone.lock(version)
    expect(clone.setUp()).toEqual(INSTALLED)
    expect(clone.toolVersion()).toBe(version)
    expect(clone.setUp()).toEqual({ status: 0, output: '' })
  }
  rmSync(clone.tool, { recursive: true })
  expect(clone.setUp()).toEqual(INSTALLED)
  expect(clone.toolVersion()).toBe('2.0.0')
})

it("shows npm's error if the installation fails", () => {
  const clone = bareClone()
  clone.lock('1.0.0')
  rmSync(join(clone.folder, 'tool-1.0.0.tgz'))
  expect(clone.setUp()).toEqual({
    status: 1,
    output: expect.stringMatching(/tool-1\.0\.0\.tgz.*npm ci failed/s),
  })
})

it.each(['20.19.3', '24.3.0', '25.9.0'])('names the needed Node.js on %s', (value) => {
  const clone = bareClone()
  const imitate = `Object.defineProperty(process.versions, 'node', { value: '${value}' })`
  expect(clone.setUp('--import', `data:text/javascript,${imitate}`)).toEqual({
    status: 1,
    output: expect.stringMatching(`^.* needs Node.js 26 .* This is ${value}.\n$`),
  })
  expect(existsSync(join(clone.folder, 'node_modules'))).toBe(false)
})

it.each(['demo', 'test', 'test:all'])('is the first step of the script "%s"', (name) => {
  const { scripts } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
  expect(scripts[name].split(' && ')[0]).toBe(`node ${SCRIPT}`)
})
