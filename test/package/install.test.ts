// @module-tag full
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { afterAll, expect, it } from 'vitest'
import { installAlone, manifest, root, run } from '../support/package/packed.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-install-'))

afterAll(() => rmSync(folder, { recursive: true, force: true }))

/** Copies the working tree as a fresh clone would have it: unbuilt and without dependencies. */
function checkout(name: string): string {
  const files = run('git', ['ls-files', '--cached', '--others', '--exclude-standard'], root)
  for (const file of files.trim().split('\n')) {
    if (existsSync(join(root, file))) cpSync(join(root, file), join(folder, name, file))
  }
  return join(folder, name)
}

function expectInstalled(project: string): void {
  const command = join(project, 'node_modules/.bin/holdfast')
  expect(run(command, ['--version'], project)).toContain(manifest.version)
}

it('builds itself when it is packed, and packs package.json unchanged', () => {
  const clone = checkout('packed')
  symlinkSync(join(root, 'node_modules'), join(clone, 'node_modules'), 'dir')
  const [{ filename }] = JSON.parse(run('npm', ['pack', '--json', '--silent'], clone))
  const read = (from: string) => readFileSync(join(from, 'package.json'), 'utf8')
  expect(read(clone)).toBe(read(root))

  const project = join(folder, 'from-tarball')
  installAlone(join(clone, filename), project)
  expectInstalled(project)
  expect(read(join(project, 'node_modules/holdfast'))).toBe(read(root))
})

it('builds itself when it is installed from git', () => {
  const clone = checkout('repository')
  const settings = ['user.name=test', 'user.email=test@example.com', 'commit.gpgsign=false']
  for (const args of [['init'], ['add', '.'], ['commit', '--quiet', '--message=test']]) {
    run('git', [...settings.flatMap((one) => ['-c', one]), ...args], clone)
  }
  const project = join(folder, 'from-git')
  installAlone(`git+${pathToFileURL(clone).href}`, project)
  expectInstalled(project)
})
