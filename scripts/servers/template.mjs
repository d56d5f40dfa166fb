// @ts-check
import { existsSync } from 'node:fs'
import { mkdir, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { cacheFolder } from './obtain.mjs'
import { temporaryFolder } from './reaper.mjs'

/**
 * Returns a cached data directory, because a copy takes a fraction of the time of initialising one.
 * @param {import('./obtain.mjs').ServerBinary} binary
 * @param {(data: string) => Promise<unknown>} create Creates the directory if it is not cached.
 */
export async function cachedTemplate({ name, version }, create) {
  const target = join(cacheFolder(), `${name}-${version}-data`)
  if (existsSync(target)) return target
  await mkdir(cacheFolder(), { recursive: true })
  const folder = temporaryFolder('.scratch-', cacheFolder())
  await create(join(folder, 'data'))
  await rename(join(folder, 'data'), target).catch((error) => {
    // Another process may have been faster.
    if (!existsSync(target)) throw error
  })
  await rm(folder, { recursive: true })
  return target
}
