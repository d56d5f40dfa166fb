import { execFile } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { findFiles } from '../../../scripts/build/find-files.mjs'
import { cleanEnvironment } from './packed.ts'

interface LockedPackage {
  readonly version?: string
  readonly dependencies?: Record<string, string>
  readonly devDependencies?: Record<string, string>
  readonly peerDependencies?: Record<string, string>
}

/** The `packages` of a lock file, by path. The path of the project itself is empty. */
export type LockedPackages = Record<string, LockedPackage>

/** Reduces the lock file of the release in `folder` to the libraries that its build bundles. */
export function bundledLibraries(folder: string): LockedPackages {
  const read = (file: string): string => readFileSync(join(folder, file), 'utf8')
  const locked: LockedPackages = JSON.parse(read('package-lock.json')).packages
  const { devDependencies = {}, peerDependencies = {} } = locked[''] ?? {}
  const sources = findFiles(folder, 'src/**/*.{ts,tsx}', ['**/*.test.ts'])
  const imported = new Set(
    sources.flatMap((file) => read(file).match(/(?<=(from |import\()')(@[\w-]+\/)?[\w-]+/g) ?? []),
  )
  const direct = Object.entries(devDependencies).filter(
    ([name]) => imported.has(name) && !(name in peerDependencies),
  )

  const kept: LockedPackages = { '': { devDependencies: Object.fromEntries(direct) } }
  /** Keeps the copy of a package that Node would load from the path `parent`. */
  function keep(name: string, parent: string): void {
    const path = `${parent}/node_modules/${name}`.replace(/^\//, '')
    const entry = locked[path]
    if (entry !== undefined) {
      if (path in kept) return
      kept[path] = entry
      for (const dependency of Object.keys(entry.dependencies ?? {})) keep(dependency, path)
    } else if (parent === '') throw new Error(`The lock file in ${folder} lacks ${name}.`)
    else keep(name, parent.slice(0, Math.max(0, parent.lastIndexOf('/node_modules/'))))
  }
  for (const [name] of direct) keep(name, '')
  return kept
}

/** Installs exactly these packages in an empty folder. */
export async function installLocked(packages: LockedPackages, cwd: string): Promise<void> {
  writeFileSync(join(cwd, 'package.json'), JSON.stringify(packages['']))
  writeFileSync(join(cwd, 'package-lock.json'), JSON.stringify({ lockfileVersion: 3, packages }))
  const flags = '--include=dev --legacy-peer-deps --ignore-scripts --prefer-offline --no-audit'
  const env = cleanEnvironment('npm')
  await promisify(execFile)('npm', ['ci', ...flags.split(' ')], { cwd, env })
}
