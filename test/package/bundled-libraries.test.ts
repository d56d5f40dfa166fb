import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { findFiles } from '../../scripts/build/find-files.mjs'
import { CliSandbox, main } from '../cli/support.ts'
import { root } from '../support/package/packed.ts'

const dist = join(root, 'dist')
const notices = readFileSync(join(dist, 'THIRD-PARTY-LICENSES.md'), 'utf8')
const libraries = [...notices.matchAll(/^## (\S+) \S+ \((.+)\)$/gm)]

/** Text that identifies a library's code. */
const MARKERS = {
  croner: 'CronPattern',
  cronstrue: 'use24HourTimeFormat',
  'cross-spawn': 'forceShell',
  hono: 'HonoRequest',
  'fast-string-width': 'getStringTruncatedWidth',
}

function librariesIn(files: readonly string[]): string[] {
  const code = files.map((file) => readFileSync(file, 'utf8')).join('')
  return Object.entries(MARKERS).flatMap(([name, marker]) => (code.includes(marker) ? [name] : []))
}

const sandbox = new CliSandbox()
afterAll(() => sandbox.dispose())

/** Runs Node and returns the libraries that it loaded, which must be the bundled copies. */
async function loadedLibraries(...args: string[]): Promise<string[]> {
  const preload = sandbox.file('preload.cjs')
  writeFileSync(
    preload,
    `process.on('exit', () => {
      require('node:fs').writeFileSync('loaded.json', JSON.stringify(Object.keys(require.cache)))
    })`,
  )
  const result = await sandbox.run(process.execPath, ['--require', preload, ...args]).end()
  expect(result).toMatchObject({ code: 0 })
  const files = JSON.parse(sandbox.read('loaded.json')) as string[]
  for (const [, name] of libraries) expect(files.join()).not.toContain(`/node_modules/${name}/`)
  const own = files.filter((file) => file.startsWith(dist))
  expect(own).not.toEqual([])
  return librariesIn(own)
}

it('recognises each library in the build', () => {
  const files = findFiles(dist, '**/*.js').map((file) => join(dist, file))
  expect(librariesIn(files)).toEqual(Object.keys(MARKERS))
})

it('loads no library when holdfast is imported', async () => {
  expect(await loadedLibraries(join(dist, 'index.mjs'))).toEqual([])
})

it.each([[[]], [['--verbose']], [['--json']]])('loads none for holdfast run %j', async (flags) => {
  expect(await loadedLibraries(main, 'run', 'job', ...flags, '--', 'true')).toEqual([])
})

it.each(['list', 'watch', 'demo'])('loads only terminal libraries for %s', async (command) => {
  expect(await loadedLibraries(main, command, '--help')).toEqual(['fast-string-width'])
})

it('loads only croner for holdfast/schedule', async () => {
  expect(await loadedLibraries(join(dist, 'schedule/index.mjs'))).toEqual(['croner'])
})

it('ships a permissive licence for each library, including indirect ones', () => {
  expect(libraries.map(([, name]) => name)).toEqual(
    expect.arrayContaining([...Object.keys(MARKERS), 'fast-string-truncated-width']),
  )
  for (const [, name, licence] of libraries) {
    expect(['MIT', 'ISC', 'Unlicense'], name).toContain(licence)
  }
  for (const notice of notices.split(/^## /m).slice(1)) {
    expect(notice).toMatch(/Copyright|Public domain/)
  }
})
