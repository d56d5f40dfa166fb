import type { LockLog, LogStore } from 'holdfast/engine'
import pg from 'pg'

const NOW_US = '(extract(epoch FROM clock_timestamp()) * 1000000)::bigint'

const SCHEMA = `
  SELECT pg_advisory_xact_lock(hashtext('lock_log'));
  CREATE TABLE IF NOT EXISTS lock_log (
    name bytea PRIMARY KEY,
    snapshot text,
    entries jsonb[] NOT NULL,
    keep_until timestamptz NOT NULL
  )`

/** One statement, so that a client that freezes cannot leave the row locked. */
const APPEND = `
  INSERT INTO lock_log AS log (name, entries, keep_until)
  VALUES (
    $1,
    ARRAY[jsonb_build_object('request', $2::text, 'timeUs', ${NOW_US})],
    now() + $3 * interval '1 millisecond'
  )
  ON CONFLICT (name) DO UPDATE SET
    entries = log.entries || excluded.entries,
    keep_until = greatest(log.keep_until, excluded.keep_until)
  RETURNING snapshot, entries`

/** The join returns the time even if no log exists. */
const READ = `
  SELECT ${NOW_US} AS time_us, name, snapshot, entries
  FROM (SELECT) AS clock LEFT JOIN lock_log ON name = ANY ($1)`

const COMPACT = `
  UPDATE lock_log SET snapshot = $4, entries = entries[$2 + 1:]
  WHERE name = $1 AND entries[$2] = $3::jsonb`

const NAMES = `
  SELECT name FROM lock_log
  WHERE name > $1 AND substr(name, 1, length($2::bytea)) = $2
  ORDER BY name LIMIT $3`

interface Row extends LockLog {
  readonly time_us: string
  readonly name: Buffer | null
}

export function logStore(connectionString: string): LogStore {
  const pool = new pg.Pool({ connectionString, connectionTimeoutMillis: 5000, query_timeout: 5000 })
  // The pool replaces a broken idle connection by itself.
  pool.on('error', () => {})
  const query = async (text: string, ...values: unknown[]): Promise<Row[]> =>
    (await pool.query<Row>(text, values)).rows
  const bytes = (name: string): Buffer => Buffer.from(name)

  return {
    name: 'example',
    async connect() {
      await pool.query(SCHEMA)
    },
    async append({ name, request, keepMs }) {
      const [log] = await query(APPEND, bytes(name), request, keepMs)
      return log as LockLog
    },
    async read(names) {
      const rows = await query(READ, names.map(bytes))
      const found = rows.filter(({ name }) => name !== null)
      const logs = new Map(found.map((row) => [String(row.name), row]))
      return { timeUs: Number(rows[0]?.time_us), logs }
    },
    async compact(name, entries, snapshot) {
      await query(COMPACT, bytes(name), entries.length, entries.at(-1), snapshot)
    },
    async names({ after, prefix, limit }) {
      const rows = await query(NAMES, bytes(after), bytes(prefix), limit)
      return rows.map(({ name }) => String(name))
    },
    async prune() {
      await query('DELETE FROM lock_log WHERE keep_until < now()')
      return false
    },
    close: () => pool.end(),
  }
}
