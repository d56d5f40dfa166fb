// The baselines and verrou on MySQL and MariaDB.
import { randomUUID } from 'node:crypto'
import { openVerrouOnKnex, POOL_SIZE, VERROU } from './peers.mjs'
import { BARE_LOCK } from './raw.mjs'
import { RETRIED_ROW, retriedLocks } from './retried.mjs'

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

/** @param {{ url: string }} options */
async function openRetriedRow({ url }) {
  const { createPool } = await import('mysql2/promise')
  // With FOUND_ROWS, an unchanged row would count as affected.
  const pool = createPool({ uri: url, connectionLimit: POOL_SIZE, flags: ['-FOUND_ROWS'] })
  await pool.query('CREATE TABLE IF NOT EXISTS retried (name VARBINARY(255) PRIMARY KEY)')
  /** @type {(sql: string, name: string) => Promise<number>} */
  const write = (sql, name) =>
    pool.query(sql, [name]).then(
      ([{ affectedRows }]) => affectedRows,
      (error) => {
        if (error.code !== 'ER_LOCK_DEADLOCK') throw error
        return write(sql, name)
      },
    )
  return retriedLocks({
    // INSERT IGNORE takes shared locks, with which competing inserts often deadlock.
    insert: (name) =>
      write('INSERT INTO retried VALUES (?) ON DUPLICATE KEY UPDATE name = name', name),
    remove: (name) => write('DELETE FROM retried WHERE name = ?', name),
    close: () => pool.end(),
  })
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
  { name: RETRIED_ROW, kind: 'baseline', engine, open: openRetriedRow },
  { name: VERROU, kind: 'peer', engine, open: (options) => openVerrouOnKnex('mysql2', options) },
])
