import { execFileSync } from 'node:child_process'
import { cpSync, existsSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { EVERY_FILE, findFiles } from '../../scripts/build/find-files.mjs'
import { sum } from './statistics.mjs'

const root = fileURLToPath(new URL('../..', import.meta.url))

const manifestOf = (folder) => JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'))

/**
 * The unpacked size of Holdfast's package. It packs a copy, because npm runs `prepare` even with
 * `--ignore-scripts`, which would replace the build that is being measured.
 * @param {string} build
 * @param {string} copy An empty folder.
 * @returns {number}
 */
export function packedBytes(build, copy) {
  const manifest = manifestOf(root)
  delete manifest.scripts.prepare
  writeFileSync(join(copy, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`)
  for (const file of manifest.files.filter((pattern) => !pattern.startsWith('!'))) {
    cpSync(file === 'dist' ? build : join(root, file), join(copy, file), { recursive: true })
  }
  const args = ['pack', '--dry-run', '--json', '--ignore-scripts', '--offline']
  const reports = JSON.parse(execFileSync('npm', args, { cwd: copy, encoding: 'utf8' }))
  // npm 12 prints an object by package name, and older versions an array.
  return Object.values(reports)[0].unpackedSize
}

/**
 * The size of installed packages and their dependencies, without peer dependencies. A shared
 * dependency counts once.
 * @param {string[]} names
 * @returns {number}
 */
export function installedBytes(names, parent = join(root, 'bench'), seen = new Set()) {
  const { resolve } = createRequire(join(parent, 'package.json'))
  const sizeOf = (name) => {
    const cwd = resolve
      .paths(name)
      .map((folder) => join(folder, name))
      .find(existsSync)
    if (seen.has(cwd)) return 0
    seen.add(cwd)
    const files = findFiles(cwd, EVERY_FILE)
    const own = sum(files.map((file) => statSync(join(cwd, file)).size))
    return own + installedBytes(Object.keys(manifestOf(cwd).dependencies ?? {}), cwd, seen)
  }
  return sum(names.map(sizeOf))
}
