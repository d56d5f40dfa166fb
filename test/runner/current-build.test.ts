import { execFile } from 'node:child_process'
import {
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { beforeEach, expect, it } from 'vitest'
import { hashInputs, INPUTS_FILE } from '../../scripts/build/inputs.mjs'
import { temporaryFolder } from '../../scripts/servers/reaper.mjs'
import { root } from '../support/package/packed.ts'

/** Replaces the real build, which takes seconds. */
const BUILD = `
  import fs from 'node:fs'
  import { hashInputs, INPUTS_FILE } from './inputs.mjs'
  const inputs = hashInputs()
  fs.appendFileSync('builds', '.')
  if (fs.existsSync('src/broken.ts')) throw new Error('a syntax error')
  fs.cpSync('src', 'dist', { recursive: true })
  fs.writeFileSync('dist/' + INPUTS_FILE, inputs)`

let project: string

const path = (file: string): string => join(project, file)
const read = (file: string): string => readFileSync(path(file), 'utf8')
const buildCount = (): number => read('builds').length

function write(file: string, text: string): void {
  mkdirSync(dirname(path(file)), { recursive: true })
  writeFileSync(path(file), text)
}

async function ensureBuilt(): Promise<void> {
  const code = `import('./scripts/build/ensure-built.mjs').then((m) => m.ensureBuilt())`
  await promisify(execFile)(process.execPath, ['-e', code], { cwd: project })
}

beforeEach(async () => {
  project = temporaryFolder('holdfast-build-')
  write('src/guardian.sh', 'sleep 1')
  write('scripts/build/build.mjs', BUILD)
  for (const file of ['ensure-built.mjs', 'find-files.mjs', 'inputs.mjs']) {
    cpSync(join(root, 'scripts/build', file), path(`scripts/build/${file}`))
  }
  await ensureBuilt()
})

it('runs the tests against a build of the current sources', () => {
  expect(readFileSync(join(root, 'dist', INPUTS_FILE), 'utf8')).toBe(hashInputs())
})

it('builds once for concurrent runs after a shell script has changed', async () => {
  write('src/guardian.sh', 'exit 0')
  await Promise.all([ensureBuilt(), ensureBuilt()])
  expect([read('dist/guardian.sh'), buildCount()]).toEqual(['exit 0', 2])
})

it('builds after a source file is deleted', async () => {
  rmSync(path('src/guardian.sh'))
  await ensureBuilt()
  expect(buildCount()).toBe(2)
})

it('does not build for a file that is dated in the future, or for a changed test', async () => {
  const tomorrow = new Date(Date.now() + 86_400_000)
  utimesSync(path('src/guardian.sh'), tomorrow, tomorrow)
  write('src/guardian.test.ts', '')
  await ensureBuilt()
  expect(buildCount()).toBe(1)
})

it('leaves no old build behind if the build fails', async () => {
  write('src/broken.ts', '')
  await expect(ensureBuilt()).rejects.toThrow(/The build failed:.*a syntax error/s)
  expect(existsSync(path('dist'))).toBe(false)
})
