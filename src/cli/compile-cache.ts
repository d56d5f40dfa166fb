import {
  closeSync,
  fstatSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { createRequire } from 'node:module'
import { basename, dirname, join, sep } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Script } from 'node:vm'

/**
 * Caches V8 bytecode for the CLI in a per-user folder, because compiling is about half of the
 * start-up time. The cache built into Node 22 omits lazily compiled functions, and defaults to a
 * shared folder in which another user could plant code for root.
 */
export function enableCompileCache(env: NodeJS.ProcessEnv): void {
  const { XDG_CACHE_HOME: cache, HOME: home = env['LOCALAPPDATA'] } = env
  const parent = cache?.startsWith('/') ? cache : home && `${home}/.cache`
  if (!parent || env['NODE_DISABLE_COMPILE_CACHE'] || !isNode()) return
  const folder = join(parent, 'holdfast/compiled')
  if (!isTrusted(folder)) return
  const main = fileURLToPath(import.meta.url)
  const distFolder = dirname(dirname(main)) + sep
  const extensions = createRequire(main).extensions as unknown as { '.js': ModuleLoader }
  const defaultLoader = extensions['.js']
  extensions['.js'] = (module, file) => {
    return file.startsWith(distFolder)
      ? loadWithCache(folder, module, file)
      : defaultLoader(module, file)
  }
}

/** The folder must be missing or owned by this user: `sudo` may keep another user's HOME. */
function isTrusted(folder: string): boolean {
  try {
    const stats = statSync(folder, { throwIfNoEntry: false })
    return stats === undefined || process.getuid === undefined || stats.uid === process.getuid()
  } catch {
    return false
  }
}

/** Bun and Deno emulate Node but have their own module loaders. */
function isNode(): boolean {
  const { bun, deno } = process.versions
  return bun === undefined && deno === undefined
}

type ModuleLoader = (module: NodeJS.Module, file: string) => unknown

/** Node's CommonJS module wrapper. */
const WRAPPER_START = '(function (exports, require, module, __filename, __dirname) { '
const WRAPPER_END = '\n})'

const MAX_AGE_MS = 30 * 86_400_000

/** In a long-running process V8 has discarded some bytecode, so its cache would be incomplete. */
const MAX_UPTIME_S = 10

/** Scripts to save at exit, by cache file. */
const uncached = new Map<string, Script>()

function loadWithCache(folder: string, module: NodeJS.Module, file: string): void {
  const { code, fileId } = readSource(file)
  const cacheFile = join(
    folder,
    `${basename(file, '.js')}-${process.version}-${process.arch}-${fileId}`,
  )
  const cachedData = readEntry(cacheFile)
  const script = new Script(WRAPPER_START + code + WRAPPER_END, {
    filename: file,
    columnOffset: -WRAPPER_START.length,
    ...(cachedData === undefined ? {} : { cachedData }),
  })
  if (script.cachedDataRejected !== false) {
    // Saving at exit includes the functions that were compiled lazily.
    if (uncached.size === 0) process.once('exit', saveUncached)
    uncached.set(cacheFile, script)
  }
  const wrapper = script.runInThisContext() as (...scope: unknown[]) => void
  wrapper(module.exports, createRequire(file), module, file, dirname(file))
}

function saveUncached(): void {
  if (process.uptime() > MAX_UPTIME_S) return
  for (const [file, script] of uncached) writeEntry(file, script.createCachedData())
}

/**
 * Reads a module and identifies its version: V8 checks only the source length, and npm gives every
 * file the same mtime. Both use one descriptor, in case an upgrade replaces the file in between.
 */
function readSource(file: string): { readonly code: string; readonly fileId: string } {
  const fd = openSync(file, 'r')
  try {
    const { ctimeMs, ino, size } = fstatSync(fd)
    const fileId = [ino, size, Math.round(ctimeMs)].map((number) => number.toString(36)).join('-')
    return { code: readFileSync(fd, 'latin1'), fileId }
  } finally {
    closeSync(fd)
  }
}

function readEntry(file: string): Buffer | undefined {
  try {
    return readFileSync(file)
  } catch {
    return undefined
  }
}

/** Writes atomically, because V8 would execute a file left incomplete by a power failure. */
function writeEntry(file: string, data: Buffer): void {
  const tempFile = `${file}.${process.pid}`
  try {
    makeFolders(dirname(file))
    const fd = openSync(tempFile, 'wx', 0o600)
    try {
      writeFileSync(fd, data)
      fsyncSync(fd)
    } finally {
      closeSync(fd)
    }
    renameSync(tempFile, file)
    removeExpired(dirname(file))
  } catch {
    // The disk is full or read-only. The next run compiles again.
    rmSync(tempFile, { force: true })
  }
}

/** Does not use `system/folders.ts`: importing it would load the main bundle uncached. */
function makeFolders(folder: string): void {
  for (const path of [dirname(dirname(folder)), dirname(folder), folder]) {
    try {
      mkdirSync(path, { mode: 0o700 })
    } catch {
      // It already exists, or the write will fail too.
    }
  }
}

/** Each upgrade of Node or Holdfast leaves unused entries behind. */
function removeExpired(folder: string): void {
  const cutoff = Date.now() - MAX_AGE_MS
  for (const name of readdirSync(folder)) {
    const file = join(folder, name)
    if (statSync(file).mtimeMs < cutoff) rmSync(file)
  }
}
