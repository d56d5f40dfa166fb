// Baselines and other libraries on PostgreSQL.
import { openVerrouOnKnex, POOL_SIZE, VERROU } from './peers.mjs'

/** @param {string} url */
export async function createPool(url, max = POOL_SIZE) {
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

/** A session lock, which must be released on the connection that acquired it. */
async function openAdvisory({ url }) {
  const pool = await createPool(url, 1)
  const numbers = new Map()
  const numberOf = (name) => {
    if (!numbers.has(name))
      numbers.set(name, [...name].reduce((sum, one) => sum * 31 + one.charCodeAt(0), 7) % 1e9)
    return numbers.get(name)
  }
  return {
    lock: (name) => ({
      acquire: () => pool.query('SELECT pg_advisory_lock($1)', [numberOf(name)]),
      release: () => pool.query('SELECT pg_advisory_unlock($1)', [numberOf(name)]),
    }),
    close: () => pool.end(),
  }
}

export const POOLED_ADVISORY = 'pg_advisory_lock, pooled'

/**
 * The same for concurrent callers, each with its own connection.
 * @param {{ url: string }} options
 */
async function openPooledAdvisory({ url }) {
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
  { name: 'pg_advisory_lock', kind: 'baseline', engine, singleCaller: true, open: openAdvisory },
  { name: POOLED_ADVISORY, kind: 'baseline', engine, open: openPooledAdvisory },
  { name: VERROU, kind: 'peer', engine, open: openVerrou },
  {
    name: `${VERROU}, 1 ms retry`,
    variantOf: VERROU,
    kind: 'peer',
    engine,
    open: (options) => openVerrou({ ...options, retryMs: 1 }),
  },
]
