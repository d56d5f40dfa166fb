import type { SqliteConnection, Statement } from '../driver/binding.ts'

/** Not a migration: every version refuses a newer schema version, but ignores an extra table. */
const CREATE_TABLE = `
  CREATE TABLE record (
    kind TEXT NOT NULL,
    name TEXT NOT NULL,
    identity TEXT NOT NULL,
    sequence INTEGER NOT NULL,
    expires_ms INTEGER NOT NULL,
    value TEXT NOT NULL,
    PRIMARY KEY (kind, name)
  ) STRICT;
  CREATE INDEX record_expiry ON record (expires_ms)`

const STATEMENTS = {
  exists: "SELECT 1 FROM sqlite_schema WHERE name = 'record'",
  now: "SELECT round((julianday('now') - 2440587.5) * 86400000) AS ms",
  read: 'SELECT value FROM record WHERE kind = ? AND name = ? AND expires_ms > ?',
  isWritten: `SELECT 1 FROM record WHERE kind = ? AND name = ? AND identity = ? AND sequence >= ?
      AND expires_ms > ?`,
  write: `INSERT OR REPLACE INTO record (kind, name, identity, sequence, expires_ms, value)
      VALUES (?, ?, ?, ?, ?, ?)`,
  purge: 'DELETE FROM record WHERE kind = ? AND name = ?',
  page: `SELECT name, expires_ms FROM record WHERE kind = ? AND name > ? AND name >= ?
      ORDER BY name LIMIT ?`,
  sweep: `DELETE FROM record
      WHERE rowid IN (SELECT rowid FROM record WHERE expires_ms <= ? LIMIT 100)`,
} as const

/** The `record` table. The first write creates it, so that opening a file needs no extra space. */
export class RecordTable {
  readonly #connection: SqliteConnection
  readonly #prepared: { -readonly [name in keyof typeof STATEMENTS]?: Statement } = {}
  #isDurable = false

  constructor(connection: SqliteConnection) {
    this.#connection = connection
  }

  /** Not cached, because the transaction that created the table may roll back. */
  get exists(): boolean {
    return this.statement('exists').get() !== undefined
  }

  create(): void {
    this.#connection.exec(CREATE_TABLE)
  }

  statement(name: keyof typeof STATEMENTS): Statement {
    this.#prepared[name] ??= this.#connection.prepare(STATEMENTS[name])
    return this.#prepared[name]
  }

  /**
   * Sets whether commits wait for the disk. Records and owned locks must survive a power failure.
   * SQLite allows the change only outside a transaction.
   */
  setDurable(isDurable: boolean): void {
    if (isDurable === this.#isDurable) return
    this.#connection.exec(`PRAGMA synchronous = ${isDurable ? 'FULL' : 'NORMAL'}`)
    this.#isDurable = isDurable
  }
}
