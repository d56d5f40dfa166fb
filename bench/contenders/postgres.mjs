// Baselines and other libraries on PostgreSQL.
import { openVerrouOnKnex, POOL_SIZE, VERROU } from './peers.mjs'
import { RETRIED_ROW, retriedLocks } from './retried.mjs'

/** @param {string} url */
async function createPool(url, max = POOL_SIZE) {
  const { default: pg } = await import('pg')
  return new pg.Pool({ connectionString: url, max })
}

/** One row update to acquire and one to release, without a lease, fencing token or queue. */
async function openTable({ url }) {
  const pool = await createPool(url)
  await pool.query(`CREATE UNLOGGED TABLE IF NOT EXISTS bare
    (name text PRIMARY KEY, holder text) WITH (fillfactor = 50)`)
  const holder = 'a text as long as an identity'
  const acquire = 'UPDATE bare SET holder = $2 WHERE name = $1 AND holder IS NULL RETURNING name'
  const release = 'UPDATE bare SET holder = NULL WHERE name = $1 AND holder = $2 RETURNING name'
  return {
    lock(name) {
      const inserted = pool.query('INSERT INTO bare VALUES ($1) ON CONFLICT DO NOTHING', [name])
      return {
        async acquire() {
          await inserted
          const { rows } = await pool.query(acquire, [name, holder])
          if (rows.length === 0) throw new Error(`${name} is already held`)
        },
        release: () => pool.query(release, [name, holder]),
      }
    },
    close: () => pool.end(),
  }
}

/** @param {{ url: string }} options */
async function openRetriedRow({ url }) {
  const pool = await createPool(url)
  await pool.query('CREATE UNLOGGED TABLE IF NOT EXISTS retried (name text PRIMARY KEY)')
  const insert = 'INSERT INTO retried VALUES ($1) ON CONFLICT DO NOTHING'
  return retriedLocks({
    insert: async (name) => (await pool.query(insert, [name])).rowCount,
    remove: (name) => pool.query('DELETE FROM retried WHERE name = $1', [name]),
    close: () => pool.end(),
  })
}

export const ADVISORY = 'pg_advisory_lock'

/**
 * The server's session lock. Each caller has its own connection.
 * @param {{ url: string }} options
 */
async function openAdvisory({ url }) {
  const pool = await createPool(url, 20)
  return {
    lock: (name) => ({
      async acquire() {
        const session = await pool.connect()
        await session.query('SELECT pg_advisory_lock(hashtext($1))', [name])
        return session
      },
      async release(session) {
        await session.query('SELECT pg_advisory_unlock(hashtext($1))', [name])
        session.release()
      },
    }),
    close: () => pool.end(),
  }
}

const openVerrou = (options) => openVerrouOnKnex('pg', options)

const engine = 'postgres'

/** @type {import('./index.mjs').Contender[]} */
export const postgresContenders = [
  { name: 'bare table', kind: 'baseline', engine, open: openTable },
  { name: ADVISORY, kind: 'baseline', engine, open: openAdvisory },
  { name: RETRIED_ROW, kind: 'baseline', engine, open: openRetriedRow },
  { name: VERROU, kind: 'peer', engine, open: openVerrou },
]
