/**
 * Builds released versions from the git history, with the libraries of their own lock files. The
 * results are cached in `.releases`, and find today's compiler, bundler and database drivers in its
 * parent. Tests share those folders, and must not change them.
 */
import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join, relative } from 'node:path'
import { promisify } from 'node:util'
import { build } from 'rolldown'
import { expect } from 'vitest'
import { temporaryFolder } from '../../../scripts/servers/reaper.mjs'
import { cachedFolder } from './cache.ts'
import { root } from './packed.ts'
import { bundledLibraries, installLocked } from './release-libraries.ts'
import { RELEASES, type Release } from './releases.ts'

const run = promisify(execFile)

/** An entry is not reused after a change to this builder. */
const BUILDER = ['release.ts', 'release-libraries.ts'].map((file) =>
  readFileSync(new URL(file, import.meta.url), 'utf8'),
)

function entry(project: string, kind: string, input: unknown): string {
  const hash = createHash('sha256').update(JSON.stringify([BUILDER, input]))
  const name = `${kind}-${hash.digest('hex').slice(0, 16)}`
  return join(project, '.releases', name)
}

async function checkOut(version: Release, project: string, cwd: string): Promise<void> {
  const archive = join(cwd, 'release.tar')
  const paths = ['src', 'scripts', ':(glob)package*.json', ':(glob)tsconfig*.json']
  await run('git', ['archive', '--output', archive, RELEASES[version], ...paths], { cwd: root })
  await run('tar', ['-xf', archive], { cwd })
  rmSync(archive)
  // Most releases have the same libraries, and share an installation.
  const libraries = bundledLibraries(cwd)
  const installed = await cachedFolder(entry(project, 'libraries', libraries), (draft) =>
    installLocked(libraries, draft),
  )
  symlinkSync(relative(cwd, join(installed, 'node_modules')), join(cwd, 'node_modules'), 'dir')
  const scripts = ['scripts/embed.mjs', 'scripts/build/embed.mjs']
  const embed = scripts.find((path) => existsSync(join(cwd, path)))
  if (embed) await run(process.execPath, [embed], { cwd })
}

/** The folder of a release whose `src` is ready for a bundler, which is faster than a build. */
export function releaseSource(version: Release, project: string = root): Promise<string> {
  return cachedFolder(entry(project, 'source', RELEASES[version]), (draft) =>
    checkOut(version, project, draft),
  )
}

/** The folder of a release whose own build script has built `dist`. */
export function releasePackage(version: Release): Promise<string> {
  return cachedFolder(entry(root, 'package', RELEASES[version]), async (cwd) => {
    await checkOut(version, root, cwd)
    // Early builds also check types, and would do so against today's types of Node.js.
    const config = join(cwd, 'tsconfig.json')
    const settings = readFileSync(config, 'utf8')
    writeFileSync(config, settings.replace('"compilerOptions": {', '$& "noCheck": true,'))
    await run('npm', ['run', 'build'], { cwd })
  })
}

/** Loads the exports of these modules in a release's `src` into this process. */
export async function loadRelease<Exports>(
  version: Release,
  modules: readonly string[],
  project: string = root,
): Promise<Exports> {
  const source = await releaseSource(version, project)
  const folder = temporaryFolder('holdfast-release-')
  const [input, file] = [join(folder, 'entry.mjs'), join(folder, 'entry.cjs')]
  const paths = modules.map((path) => JSON.stringify(join(source, 'src', path)))
  writeFileSync(input, paths.map((path) => `export * from ${path}\n`).join(''))
  linkDrivers(folder)
  await bundle(input, source, file)
  return createRequire(import.meta.url)(file)
}

/** Bundles a program of test/package/released with a release's source, as `file` in `folder`. */
export async function bundleWithRelease(
  version: Release,
  program: string,
  folder: string,
  file = 'dist/program.mjs',
): Promise<void> {
  const input = join(root, 'test/package/released', program)
  const source = await releaseSource(version)
  linkDrivers(folder)
  const modules = await bundle(input, source, join(folder, file))
  expect(modules.filter((id) => id.startsWith(join(root, 'src')))).toEqual([])
}

/** Bundles the program at `input` with the current source, as the file `output`. */
export async function bundleWithCurrent(input: string, output: string): Promise<void> {
  expect(await bundle(input, root, output)).toContain(join(root, 'src/core/util/copies.ts'))
}

/** A bundle loads its database driver at run time. */
function linkDrivers(folder: string): void {
  const link = join(folder, 'node_modules')
  mkdirSync(folder, { recursive: true })
  if (!existsSync(link)) symlinkSync(join(root, 'node_modules'), link, 'dir')
}

/** Bundles a program with the source in `project`, and resolves to the paths of its modules. */
async function bundle(input: string, project: string, file: string): Promise<string[]> {
  const alias = {
    'holdfast/schedule': join(project, 'src/schedule/index.ts'),
    'holdfast/engine': join(project, 'src/engines/kit/index.ts'),
    'holdfast/memory': join(project, 'src/engines/memory/index.ts'),
    'holdfast/testing': join(project, 'src/testing/index.ts'),
    holdfast: join(project, 'src/index.ts'),
  }
  const { output } = await build({
    input,
    platform: 'node',
    // The project's settings would map `holdfast` to the current source.
    tsconfig: false,
    resolve: { alias },
    output: { file, format: file.endsWith('.cjs') ? 'cjs' : 'esm', codeSplitting: false },
  })
  return output[0].moduleIds
}
