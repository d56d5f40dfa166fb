/**
 * Obtains and caches other runtimes: Node from conda-forge, with micromamba, and Bun and Deno from
 * npm, where their makers publish them.
 *
 *   node scripts/install/nodes.mjs 26        print the path of a Node 26
 *   node scripts/install/nodes.mjs 26.1.0    of exactly this version
 *   node scripts/install/nodes.mjs bun       of Bun, or likewise of Deno
 */
import { execFile } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { existsSync } from 'node:fs'
import { copyFile, mkdir, rename, rm, writeFile } from 'node:fs/promises'
import { basename, join, relative, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { installFromConda } from '../servers/conda.mjs'
import { cacheFolder } from '../servers/obtain.mjs'

const run = promisify(execFile)
const WINDOWS = process.platform === 'win32'
const ARM = process.arch === 'arm64'

/**
 * Returns the path of a Node with this major or exact version, preferring the running one.
 * @param {number | string} version
 * @returns {Promise<string>}
 */
export async function obtainNode(version) {
  if (`${process.versions.node}.`.startsWith(`${version}.`)) return process.execPath
  const fromConda = await nodeFromConda(`${version}`).catch(() => undefined)
  if (fromConda !== undefined) return fromConda
  // Without micromamba, or if conda-forge lacks that version, use what `npx node@26` runs.
  const system = WINDOWS ? 'win' : process.platform
  const prefix = process.platform === 'darwin' && ARM ? 'node-bin' : 'node'
  const name = `${prefix}-${system}-${process.arch}`
  return await obtain(
    `node-${version}`,
    `${name}@${version}`,
    WINDOWS ? 'bin/node.exe' : 'bin/node',
  )
}

/** @param {string} version */
async function nodeFromConda(version) {
  const folder = join(cacheFolder(), `conda-node-${version}`)
  const program = join(folder, WINDOWS ? 'node.exe' : 'bin/node')
  if (existsSync(program)) return program
  const fresh = `${folder}.${randomUUID()}`
  try {
    await installFromConda(fresh, version === 'latest' ? 'nodejs' : `nodejs=${version}`)
    await run(join(fresh, relative(folder, program)), ['--version'])
    await takePlace(fresh, folder, program)
  } finally {
    await rm(fresh, { recursive: true, force: true })
  }
  return program
}

/**
 * Moves a finished folder into place, unless another process was faster.
 * @param {string} fresh
 * @param {string} folder
 * @param {string} program a file in the folder
 */
async function takePlace(fresh, folder, program) {
  await rename(fresh, folder).catch((error) => {
    if (!existsSync(program)) throw error
  })
}

/**
 * Returns the path of Bun or Deno.
 * @param {'bun' | 'deno'} runtime
 * @returns {Promise<string>}
 */
export async function obtainRuntime(runtime) {
  const system = WINDOWS ? 'windows' : process.platform
  if (runtime === 'bun') {
    const name = `@oven/bun-${system}-${ARM ? 'aarch64' : 'x64'}`
    return await obtain('bun', name, WINDOWS ? 'bin/bun.exe' : 'bin/bun')
  }
  const name = `@deno/${WINDOWS ? 'win32' : process.platform}-${process.arch}`
  const isLinux = process.platform === 'linux'
  return await obtain('deno', isLinux ? `${name}-glibc` : name, WINDOWS ? 'deno.exe' : 'deno')
}

/**
 * @param {string} key its folder in the cache
 * @param {string} wanted the package, with an optional version
 * @param {string} path of the program in the package
 */
async function obtain(key, wanted, path) {
  const folder = join(cacheFolder(), key)
  const program = join(folder, basename(path))
  if (existsSync(program)) return program
  const fresh = `${folder}.${randomUUID()}`
  try {
    await mkdir(fresh, { recursive: true })
    await writeFile(join(fresh, 'package.json'), '{ "private": true }\n')
    const options = ['--ignore-scripts', '--no-audit', '--no-fund', '--no-package-lock']
    await run('npm', ['install', ...options, wanted], { cwd: fresh, shell: WINDOWS })
    const name = wanted.replace(/(?<=.)@.*$/, '')
    const installed = join(fresh, 'node_modules', name, path)
    // Keep only the executable.
    await copyFile(installed, join(fresh, basename(path)))
    await rm(join(fresh, 'node_modules'), { recursive: true })
    await takePlace(fresh, folder, program)
  } catch (error) {
    throw new Error(`no ${wanted} from npm`, { cause: error })
  } finally {
    await rm(fresh, { recursive: true, force: true })
  }
  return program
}

if (process.argv[1] && resolve(process.argv[1]) === fileURLToPath(import.meta.url)) {
  const [wanted = ''] = process.argv.slice(2)
  const isOther = wanted === 'bun' || wanted === 'deno'
  console.log(await (isOther ? obtainRuntime(wanted) : obtainNode(wanted)))
}
