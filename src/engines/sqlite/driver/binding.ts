import { UnsupportedError } from '../../../core/contract/errors.ts'
import { loadPackage } from '../../../system/packages.ts'

/** What a statement takes and gives. All numbers here are whole and below 2^53. */
export type Value = string | number | null

export type Row = Readonly<Record<string, Value>>

/** A row as its values in the order of the columns: a third of the cost of a row with names. */
export type Tuple = readonly Value[]

/** A statement that answers with a tuple. */
export interface TupleStatement {
  get(...values: readonly Value[]): Tuple | undefined
}

export interface Statement {
  /** Missing before Node 22.16. */
  setReturnArrays?(arrays: boolean): void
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

/** Opens a connection that answers `SQLITE_BUSY` at once, instead of blocking the event loop. */
export type Binding = (path: string) => SqliteConnection

interface SqliteModule {
  readonly DatabaseSync: new (path: string, options: { timeout: number }) => SqliteConnection
}

/**
 * A statement whose answer tells what has happened. One with RETURNING gives its first row before
 * the commit, and bindings drop the failure of a commit that they make while they let go of the
 * statement: on a full disk it would tell of a change that is not there. Taking all rows ends it.
 */
export function prepare(connection: SqliteConnection, sql: string): Statement {
  const statement = connection.prepare(sql)
  if (!sql.includes('RETURNING')) return statement
  return {
    run: (...values) => statement.all(...values),
    get: (...values) => statement.all(...values)[0],
    all: (...values) => statement.all(...values),
  }
}

/** The same, with tuples for answers. */
export function prepareTuples(connection: SqliteConnection, sql: string): TupleStatement {
  const statement = connection.prepare(sql)
  const isWhole = sql.includes('RETURNING')
  if (statement.setReturnArrays !== undefined) {
    statement.setReturnArrays(true)
    const answering = statement as unknown as { all(...values: readonly Value[]): Tuple[] }
    if (!isWhole) return statement as unknown as TupleStatement
    return { get: (...values) => answering.all(...values)[0] }
  }
  return {
    get(...values) {
      const row = isWhole ? statement.all(...values)[0] : statement.get(...values)
      return row === undefined ? undefined : Object.values(row)
    },
  }
}

const PEER = '@photostructure/sqlite'

/** Where all copies of Holdfast in a process find the package that one of them has loaded. */
const LOADED: symbol = Symbol.for('holdfast.sqlite')

function loadPeer(): unknown {
  const global = globalThis as { [LOADED]?: unknown }
  global[LOADED] ??= loadPackage(PEER)
  return global[LOADED]
}

/** SQLite as this Node has it, else as the optional package has it, else `UnsupportedError`. */
export function loadBinding(
  builtin: () => unknown = builtinModule,
  peer: () => unknown = loadPeer,
): Binding {
  // One process must not mix two copies of SQLite: each would undo the other's file locks.
  const { DatabaseSync } = (builtin() ?? required(peer)) as SqliteModule
  return (path) => new DatabaseSync(path, { timeout: 0 })
}

/** The package's second version does without Node 20. */
function isBefore22(): boolean {
  return Number.parseInt(process.versions.node, 10) < 22
}

function required(peer: () => unknown): unknown {
  try {
    return peer()
  } catch (cause) {
    const error = new UnsupportedError(
      `This Node (${process.version}) has no node:sqlite, and the package ${PEER} does not load. ` +
        `Use Node 22.13 or newer, or run: npm install ${PEER}${isBefore22() ? '@1' : ''}`,
    )
    error.cause = cause
    throw error
  }
}

/** Node 22 calls the module experimental on standard error; the warning helps no user of a lock. */
function builtinModule(): unknown {
  const key = 'emitWarning'
  const before = Object.getOwnPropertyDescriptor(process, key)
  process[key] = () => undefined
  try {
    return process.getBuiltinModule?.('node:sqlite')
  } finally {
    if (before === undefined) Reflect.deleteProperty(process, key)
    else Object.defineProperty(process, key, before)
  }
}
