import { createHash } from 'node:crypto'
import { statSync, writeFileSync } from 'node:fs'
import { tmpdir, userInfo } from 'node:os'
import { dirname, join } from 'node:path'
import { defaultPath } from '../../../engines/sqlite/paths.ts'
import { createPrivateFolder } from '../../../system/folders.ts'

/** Just under a day, so that a daily job does not skip the warning on every other run. */
const INTERVAL_MS = 23 * 3_600_000

/**
 * Returns `true` once a day per user and key, using the mtime of a marker file. Always returns
 * `true` if the marker cannot be written.
 */
export function shouldLogWarning(key: string): boolean {
  const name = createHash('sha256').update(key).digest('hex').slice(0, 32)
  for (const getFolder of [stateFolder, tempFolder]) {
    try {
      const folder = getFolder()
      createPrivateFolder(folder)
      const file = join(folder, name)
      const marker = statSync(file, { throwIfNoEntry: false })
      if (marker !== undefined && Math.abs(Date.now() - marker.mtimeMs) < INTERVAL_MS) return false
      writeFileSync(file, `${new Date().toISOString()}\n`)
      return true
    } catch {
      // Cron jobs may have no writable home directory.
    }
  }
  return true
}

function stateFolder(): string {
  return join(dirname(defaultPath()), 'told')
}

function tempFolder(): string {
  return join(tmpdir(), `holdfast-told-${userInfo().uid}`)
}
