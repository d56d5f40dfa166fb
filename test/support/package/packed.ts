import { spawnSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { EVERY_FILE, findFiles } from '../../../scripts/build/find-files.mjs'

export const root = fileURLToPath(new URL('../../..', import.meta.url))

export interface Manifest {
  readonly files: readonly string[]
  readonly version: string
  readonly exports: Record<string, unknown>
  readonly scripts: Record<string, string>
  readonly dependencies: Record<string, string>
  readonly peerDependencies: Record<string, string>
}

export const manifest = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as Manifest

/** The files of the repository that decide the package's contents, apart from the build. */
export function packageSources(): string[] {
  const patterns = manifest.files
    .filter((path) => !/^!?dist\b/.test(path))
    .flatMap((path) => [path, `${path}/${EVERY_FILE}`])
  return findFiles(root, [...patterns, 'package.json'], ['**/{dist,.next}'])
}

/** The package's public entry points. */
export const entryPoints = Object.keys(manifest.exports)
  .filter((subpath) => subpath !== './package.json')
  .map((subpath) => subpath.replace(/^\./, 'holdfast'))

/** Entry points that need an optional peer dependency. */
export const peers: Readonly<Record<string, string>> = {
  'holdfast/nestjs': '@nestjs/common',
  'holdfast/opentelemetry': '@opentelemetry/api',
}

/** The environment of a user: nothing that npm and the test runner set for this project. */
export function cleanEnvironment(command?: string): NodeJS.ProcessEnv {
  const ours = /^(npm_(package|lifecycle|config_local_prefix)|VITEST|NODE_OPTIONS|NODE_ENV|CI$)/
  const kept = Object.entries(process.env).filter(([name]) => !ours.test(name))
  const certificates = command === 'npm' && process.env['HOLDFAST_TEST_CA_CERTS']
  return { ...Object.fromEntries(kept), ...(certificates && { NODE_EXTRA_CA_CERTS: certificates }) }
}

/** Runs a program and returns its standard output. Throws if it fails. */
export function run(command: string, args: readonly string[], cwd: string): string {
  const { status, stdout, stderr, error } = spawnSync(command, args, {
    cwd,
    encoding: 'utf8',
    env: cleanEnvironment(command),
    timeout: 1_200_000,
  })
  if (error) throw error
  if (status !== 0) throw new Error(`${command} ${args.join(' ')}: ${status}\n${stdout}\n${stderr}`)
  return stdout
}

export interface Packed {
  readonly tarball: string
  readonly files: readonly string[]
}

/** Packs dist/ as it would be published, into the folder. npm's output differs between versions. */
export function pack(folder: string, source = root): Packed {
  if (!existsSync(join(source, 'dist'))) throw new Error('dist/ is missing: run `npm run build`')
  run('npm', ['pack', '--silent', '--ignore-scripts', '--pack-destination', folder], source)
  const { version } = JSON.parse(readFileSync(join(source, 'package.json'), 'utf8')) as Manifest
  const tarball = join(folder, `holdfast-${version}.tgz`)
  const entries = run('tar', ['-tzf', tarball], folder).trim().split('\n')
  return { tarball, files: entries.map((entry) => entry.replace(/^package\//, '')).sort() }
}

/** Installs the tarball into a new project of its own, in the folder. */
export function installAlone(tarball: string, folder: string): void {
  mkdirSync(folder)
  writeFileSync(join(folder, 'package.json'), '{ "name": "alone", "private": true }\n')
  run('npm', ['install', '--prefer-offline', '--no-audit', '--no-fund', tarball], folder)
}

/** Copies the built package into a project, and links these packages of `source` beside it. */
export function installBeside(project: string, names: readonly string[], source = root): void {
  for (const file of ['dist', 'package.json']) {
    cpSync(join(root, file), join(project, 'node_modules/holdfast', file), { recursive: true })
  }
  for (const name of names) {
    symlinkSync(join(source, 'node_modules', name), join(project, 'node_modules', name), 'dir')
  }
}
