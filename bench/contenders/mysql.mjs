// The baseline and verrou on MySQL and MariaDB.
import { randomUUID } from 'node:crypto'
import { openVerrouOnKnex, VERROU } from './peers.mjs'
import { BARE_LOCK } from './raw.mjs'

/** Two autocommitted updates of one row, without a lease, fencing token or queue. */
async function openBare({ url }) {
  const { createPool } = await import('mysql2/promise')
  const pool = createPool(url)
  await pool.query(
    'CREATE TABLE IF NOT EXISTS bare (name VARBINARY(255) PRIMARY KEY, holder VARBINARY(36))',
  )
  const acquire = 'UPDATE bare SET holder = ? WHERE name = ? AND holder IS NULL'
  const release = 'UPDATE bare SET holder = NULL WHERE name = ? AND holder = ?'
  return {
    lock(name) {
      const inserted = pool.query('INSERT IGNORE INTO bare (name) VALUES (?)', [name])
      return {
        async acquire(holder = randomUUID()) {
          await inserted
          const [{ affectedRows }] = await pool.query(acquire, [holder, name])
          if (affectedRows === 0) throw new Error(`${name} is already held`)
          return holder
        },
        release: (holder) => pool.query(release, [name, holder]),
      }
    },
    close: () => pool.end(),
  }
}

/** @type {import('./index.mjs').Contender[]} */
export const mysqlContenders = ['mysql', 'mariadb'].flatMap((engine) => [
  { name: BARE_LOCK, kind: 'baseline', engine, open: openBare },
  { name: VERROU, kind: 'peer', engine, open: (options) => openVerrouOnKnex('mysql2', options) },
])
