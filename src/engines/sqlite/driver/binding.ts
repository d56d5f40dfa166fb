import { pathToFileURL } from 'node:url'
import { UnsupportedError } from '../../../core/contract/errors.ts'

/** A parameter or column value. Numbers are always safe integers. */
export type Value = string | number | null

export type Row = Readonly<Record<string, Value>>

/** A row as an array in column order, which costs a third as much as a `Row`. */
export type Tuple = readonly Value[]

export interface TupleStatement {
  get(...values: readonly Value[]): Tuple | undefined
}

export interface Statement {
  setReturnArrays(arrays: boolean): void
  run(...values: readonly Value[]): unknown
  get(...values: readonly Value[]): Row | undefined
  all(...values: readonly Value[]): readonly Row[]
}

/** The part of `DatabaseSync` that the engine uses. */
export interface SqliteConnection {
  exec(sql: string): void
  prepare(sql: string): Statement
  close(): void
}

/** Opens a connection that fails with `SQLITE_BUSY` instead of blocking the event loop. */
export type Binding = (path: string, options?: { readonly readOnly: true }) => SqliteConnection

interface SqliteModule {
  readonly DatabaseSync: new (path: string, options: { timeout: number }) => SqliteConnection
}

/**
 * Prepares a statement, making sure that one with RETURNING runs to completion. It yields its first
 * row before the autocommit, and drivers ignore a commit that fails while they reset the statement.
 * On a full disk, a plain `get` would therefore report a change that was never written.
 */
export function prepare(connection: SqliteConnection, sql: string): Statement {
  const statement = connection.prepare(sql)
  if (!sql.includes('RETURNING')) return statement
  return {
    setReturnArrays: (arrays) => statement.setReturnArrays(arrays),
    run: (...values) => statement.all(...values),
    get: (...values) => statement.all(...values)[0],
    all: (...values) => statement.all(...values),
  }
}

/** Like `prepare`, but returns rows as tuples. */
export function prepareTuples(connection: SqliteConnection, sql: string): TupleStatement {
  const statement = prepare(connection, sql)
  statement.setReturnArrays(true)
  return statement as unknown as TupleStatement
}

/** Runs a PRAGMA and returns its first value. */
export function pragma(connection: SqliteConnection, text: string): Value {
  return Object.values(connection.prepare(`PRAGMA ${text}`).get() ?? {})[0] ?? null
}

/** Ends the connection's transaction, if it has one. */
export function rollBack(connection: SqliteConnection): void {
  try {
    connection.exec('ROLLBACK')
  } catch {
    // An error has already ended the transaction.
  }
}

/** Reads only the main file, and takes no lock. Throws under `node --permission`, which refuses URIs. */
export function openImmutable(binding: Binding, path: string): SqliteConnection {
  return binding(`${pathToFileURL(path).href}?immutable=1`, { readOnly: true })
}

/** Loads `node:sqlite` on first use, so that other engines work without it. */
export function loadBinding(): Binding {
  const sqlite = process.getBuiltinModule('node:sqlite') as SqliteModule | undefined
  if (sqlite === undefined) {
    throw new UnsupportedError(
      `This runtime (${process.version}) has no node:sqlite. Use Node.js 26 or newer with SQLite enabled, or the URL of a database server.`,
    )
  }
  return (path, options) => new sqlite.DatabaseSync(path, { timeout: 0, ...options })
}
