import { createHash } from 'node:crypto'
import { statSync, writeFileSync } from 'node:fs'
import { tmpdir, userInfo } from 'node:os'
import { dirname, join } from 'node:path'
import { defaultPath } from '../../engines/sqlite/files.ts'
import { makeFolder } from '../../system/folders.ts'

/** A little less than a day: a job that runs once a day must not miss every second time. */
const DAY_MS = 23 * 3_600_000

/**
 * Whether this user has not been told this for a day, and notes that it is told now. Where nothing
 * can be noted the answer is yes.
 */
export function isNews(subject: string): boolean {
  const name = createHash('sha256').update(subject).digest('hex').slice(0, 32)
  for (const ask of [besideLocks, temporary]) {
    try {
      const folder = ask()
      makeFolder(folder)
      const file = join(folder, name)
      const found = statSync(file, { throwIfNoEntry: false })
      if (found !== undefined && Math.abs(Date.now() - found.mtimeMs) < DAY_MS) return false
      writeFileSync(file, `${new Date().toISOString()}\n`)
      return true
    } catch {
      // No home, or one that cannot be written: a job of cron may run so.
    }
  }
  return true
}

function besideLocks(): string {
  return join(dirname(defaultPath()), 'told')
}

function temporary(): string {
  return join(tmpdir(), `holdfast-told-${userInfo().uid}`)
}
