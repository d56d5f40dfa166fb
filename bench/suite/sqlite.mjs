import { createRequire } from 'node:module'
import { join } from 'node:path'

const FILE = 'locks.db'

/** @param {string} folder */
export function openDatabase(folder, timeout = 0) {
  const sqlite =
    process.getBuiltinModule?.('node:sqlite') ??
    createRequire(import.meta.url)('@photostructure/sqlite')
  return new sqlite.DatabaseSync(join(folder, FILE), { timeout })
}

/**
 * Gives each contender its own file.
 * @param {import('./resources.mjs').Resources} scope
 * @returns {Promise<import('./backends.mjs').Backend>}
 */
export async function startSqlite(scope) {
  return {
    async target() {
      const folder = scope.temporaryFolder()
      return { folder, url: `sqlite:${join(folder, FILE)}` }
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
