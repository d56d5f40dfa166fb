import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { globSync } from 'tinyglobby'
import { afterAll, expect, it } from 'vitest'
import { CliSandbox, main } from '../cli/support.ts'
import { root } from '../support/packed.ts'

const BUNDLE = join(root, 'dist/cli/libraries.js')
const notices = readFileSync(join(root, 'dist/cli/THIRD-PARTY-LICENSES.md'), 'utf8')
const libraries = [...notices.matchAll(/^## (\S+) \S+ \((.+)\)$/gm)]

const sandbox = new CliSandbox()
afterAll(() => sandbox.dispose())

/** Runs Node and returns the library files that it loaded, from the bundle or from node_modules. */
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
  expect(files.some((file) => file.startsWith(join(root, 'dist')))).toBe(true)
  return files.filter(
    (file) =>
      file === BUNDLE || libraries.some(([, name]) => file.includes(`/node_modules/${name}/`)),
  )
}

it('loads no terminal library when holdfast is imported', async () => {
  expect(await loadedLibraries(join(root, 'dist/index.mjs'))).toEqual([])
})

it.each([[[]], [['--verbose']], [['--json']]])('loads none for holdfast run %j', async (flags) => {
  expect(await loadedLibraries(main, 'run', 'job', ...flags, '--', 'true')).toEqual([])
})

it.each(['list', 'watch', 'demo'])('loads only the bundled copies for %s', async (command) => {
  expect(await loadedLibraries(main, command, '--help')).toEqual([BUNDLE])
})

it('ships a permissive licence for each library, including indirect ones', () => {
  expect(libraries.map(([, name]) => name)).toEqual(
    expect.arrayContaining(['picocolors', 'fast-string-truncated-width']),
  )
  for (const [, name, licence] of libraries) expect(['MIT', 'ISC'], name).toContain(licence)
  for (const notice of notices.split(/^## /m).slice(1)) expect(notice).toContain('Copyright')
})

it('bundles cronstrue only into holdfast/ui, with its licence', () => {
  const notices = readFileSync(join(root, 'dist/ui/THIRD-PARTY-LICENSES.md'), 'utf8')
  expect(notices).toMatch(/^## cronstrue \S+ \(MIT\)$[^#]*Copyright/m)
  const files = globSync('**/*.{js,cjs}', { cwd: join(root, 'dist') }).filter((file) =>
    readFileSync(join(root, 'dist', file), 'utf8').includes('use24HourTimeFormat'),
  )
  expect(files.sort()).toEqual(['ui/index.cjs', 'ui/index.js'])
})

it('bundles croner into holdfast/schedule, with its licence', () => {
  const read = (file: string): string => readFileSync(join(root, 'dist/schedule', file), 'utf8')
  expect(read('THIRD-PARTY-LICENSES.md')).toMatch(/^## croner \S+ \(MIT\)$[\s\S]*Copyright/m)
  for (const file of ['schedule.js', 'schedule.cjs'])
    expect(read(file)).not.toMatch(/["']croner["']/)
})
