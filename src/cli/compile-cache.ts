import { mkdirSync, statSync } from 'node:fs'
import { Module } from 'node:module'
import { join } from 'node:path'

/**
 * Turns on Node's compile cache, in a per-user folder. Node's default is a shared folder, in which
 * another user could plant code for root.
 */
export function enableCompileCache(env: NodeJS.ProcessEnv): void {
  const { XDG_CACHE_HOME: cache, HOME: home = env['LOCALAPPDATA'] } = env
  const parent = cache?.startsWith('/') ? cache : home && `${home}/.cache`
  const isNode = process.versions['bun'] === undefined && process.versions['deno'] === undefined
  if (!isNode || !parent || env['NODE_DISABLE_COMPILE_CACHE']) return
  const folder = join(parent, 'holdfast')
  // A crontab may start an unsupported Node, where a crash would exit with 1, like a busy lock.
  if (ensureOwnFolder(parent) && ensureOwnFolder(folder)) Module.enableCompileCache?.(folder)
}

/** Creates the folder, and checks that this user owns it: `sudo` may keep another user's HOME. */
function ensureOwnFolder(path: string): boolean {
  try {
    if (!statSync(path, { throwIfNoEntry: false })) mkdirSync(path, { mode: 0o700 })
    return process.getuid === undefined || statSync(path).uid === process.getuid()
  } catch {
    return false
  }
}
