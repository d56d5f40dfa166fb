import { statSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'

const FILE = 'locks.db'

/** @param {string} folder */
export function openDatabase(folder, timeout = 0) {
  return new DatabaseSync(join(folder, FILE), { timeout })
}

/**
 * Gives each contender its own file.
 * @param {import('./resources.mjs').Resources} scope
 * @returns {Promise<import('./backends.mjs').Backend>}
 */
export async function startSqlite(scope) {
  const pinnedLogs = new Set()
  return {
    async target() {
      const folder = scope.temporaryFolder()
      return { folder, url: `sqlite:${join(folder, FILE)}` }
    },
    async logBytes({ folder }) {
      if (!pinnedLogs.has(folder)) {
        pinnedLogs.add(folder)
        // An open read transaction keeps SQLite from reusing the log, so the file only grows.
        const reader = openDatabase(folder, 10_000)
        scope.defer(() => reader.close())
        reader.exec('PRAGMA wal_checkpoint(TRUNCATE); BEGIN; SELECT 1 FROM sqlite_schema')
      }
      return statSync(join(folder, `${FILE}-wal`)).size
    },
    async footprint({ folder }) {
      const database = openDatabase(folder, 10_000)
      const pragma = (name) => database.prepare(`PRAGMA ${name}`).get()[name]
      const bytes = (pragma('page_count') - pragma('freelist_count')) * pragma('page_size')
      database.close()
      return { bytes }
    },
  }
}
