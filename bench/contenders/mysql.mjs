// The baselines and verrou on MySQL and MariaDB.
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

export const GET_LOCK = 'GET_LOCK'

/**
 * The server's session lock. Each caller has its own connection.
 * @param {{ url: string }} options
 */
async function openSessionLock({ url }) {
  const { createPool } = await import('mysql2/promise')
  const pool = createPool({ uri: url, connectionLimit: 20 })
  return {
    lock: (name) => ({
      async acquire() {
        const session = await pool.getConnection()
        await session.query('SELECT GET_LOCK(?, 3600)', [name])
        return session
      },
      async release(session) {
        await session.query('SELECT RELEASE_LOCK(?)', [name])
        session.release()
      },
    }),
    close: () => pool.end(),
  }
}

/** @type {import('./index.mjs').Contender[]} */
export const mysqlContenders = ['mysql', 'mariadb'].flatMap((engine) => [
  { name: BARE_LOCK, kind: 'baseline', engine, open: openBare },
  { name: GET_LOCK, kind: 'baseline', engine, open: openSessionLock },
  { name: VERROU, kind: 'peer', engine, open: (options) => openVerrouOnKnex('mysql2', options) },
])
