// @module-tag full
import { createHash } from 'node:crypto'
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import {
  installAlone,
  manifest,
  type Packed,
  pack,
  packageSources,
  root,
  run,
} from '../support/package/packed.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-contents-'))
const alone = join(folder, 'alone')

let packed: Packed

beforeAll(() => {
  packed = pack(folder)
  installAlone(packed.tarball, alone)
})

afterAll(() => {
  rmSync(folder, { recursive: true, force: true })
})

const checksum = (file: string): string =>
  createHash('sha256').update(readFileSync(file)).digest('hex')

/** The inputs of the build, and the other files of the package. */
const ingredients = [
  'src',
  'scripts',
  'tsconfig.json',
  'tsconfig.build.json',
  // The docs site has its own node_modules, so `docs` is not copied as a whole.
  ...packageSources(),
]

it('builds byte for byte the same in another directory', () => {
  const elsewhere = join(folder, 'elsewhere')
  mkdirSync(elsewhere)
  for (const name of ingredients) {
    cpSync(join(root, name), join(elsewhere, name), { recursive: true })
  }
  symlinkSync(join(root, 'node_modules'), join(elsewhere, 'node_modules'), 'dir')
  // Another machine has other timestamps and permissions.
  const build = 'umask 077; TZ=Asia/Tokyo LC_ALL=C node scripts/build/build.mjs'
  run('sh', ['-c', build], elsewhere)
  const again = pack(elsewhere, elsewhere)
  expect(again.files).toEqual(packed.files)
  expect(checksum(again.tarball), 'if dist/ is old, run `npm run build`').toBe(
    checksum(packed.tarball),
  )
})

interface Locked {
  readonly license?: string
  readonly hasInstallScript?: boolean
  readonly dependencies?: Readonly<Record<string, string>>
}

const lockedIn = (file: string): Readonly<Record<string, Locked>> =>
  (JSON.parse(readFileSync(file, 'utf8')) as { packages: Record<string, Locked> }).packages

it('has no install script', () => {
  const installed = lockedIn(join(alone, 'node_modules/.package-lock.json'))
  expect(Object.keys(installed)).toEqual(['node_modules/holdfast'])
  expect(installed['node_modules/holdfast']?.hasInstallScript).toBeUndefined()
})

const allowed = ['MIT', 'ISC', 'Apache-2.0', 'BSD-2-Clause', 'BSD-3-Clause', '0BSD']

it('has only permissively licensed peer dependencies', () => {
  const locked = lockedIn(join(root, 'package-lock.json'))
  const wanted = Object.keys(manifest.peerDependencies).map((name) => `node_modules/${name}`)
  const seen = new Set<string>()
  for (const path of wanted) {
    if (seen.has(path)) continue
    seen.add(path)
    const { license, dependencies = {} } = locked[path] ?? {}
    expect(allowed, `${path} has the licence ${license}`).toContain(license)
    for (const name of Object.keys(dependencies)) wanted.push(nearest(locked, path, name))
  }
  expect(seen.size).toBeGreaterThan(Object.keys(manifest.peerDependencies).length)
})

/** Resolves a dependency as Node does: the package's own folder first, then its ancestors. */
function nearest(locked: Readonly<Record<string, Locked>>, path: string, name: string): string {
  const parts = path.split('/node_modules/')
  for (; parts.length > 0; parts.pop()) {
    const inner = `${parts.join('/node_modules/')}/node_modules/${name}`
    if (locked[inner]) return inner
  }
  return `node_modules/${name}`
}
