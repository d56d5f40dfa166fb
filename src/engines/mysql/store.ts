import type {
  Append,
  Expectations,
  Finding,
  LockLog,
  LogEntry,
  LogStore,
  NameQuery,
  StoreReading,
} from '../kit/index.ts'
import { checkVariables, checkVersion, SHOW_VARIABLES } from './diagnosis.ts'
import { base64, formatEntry, hex, nameLiteral, parseLog } from './encoding.ts'
import {
  DEADLOCK,
  errorNumber,
  explain,
  isMissingObject,
  LOCK_TIMEOUT,
  PROCEDURE_EXISTS,
  serverError,
  setUpError,
} from './errors.ts'
import type { Pool, Row } from './pool.ts'
import {
  IS_READ_ONLY,
  IS_SAME_RUN,
  installation,
  NOW_US,
  PROCEDURE_NAMES,
  procedure,
  procedureDefinitions,
  READ_ONLY,
  UNKNOWN_VERSION,
  VERSION,
} from './schema.ts'

/** On MariaDB, the procedures of 0.2.0 can misidentify the server unless they use utf8mb4. */
const LIST_PROCEDURES = `SELECT ROUTINE_NAME AS name, (VERSION() LIKE '%MariaDB%'
    AND ROUTINE_COMMENT = '' AND CHARACTER_SET_CLIENT <> 'utf8mb4') AS faulty
  FROM information_schema.ROUTINES
  WHERE ROUTINE_SCHEMA = DATABASE() AND ROUTINE_NAME IN ('${PROCEDURE_NAMES.join("', '")}')`

/** Enough of a request to identify it. */
const UNIQUE_LENGTH = 40

interface StoreOptions {
  readonly pool: Pool
  readonly size: number
  readonly address: string
  readonly readOnly: boolean
}

/** Stores each lock's log in a row. Every call is one statement. */
export class MysqlStore implements LogStore {
  readonly name = 'mysql'
  readonly maxConcurrentCalls: number
  readonly explain: typeof explain = explain
  storageLocation: { readonly address: string; readonly missing?: string }
  readonly #options: StoreOptions
  readonly #pool: Pool

  constructor(options: StoreOptions) {
    this.#options = options
    this.#pool = options.pool
    this.maxConcurrentCalls = options.size
    this.storageLocation = { address: options.address }
  }

  async connect(signal: AbortSignal): Promise<void> {
    const [server] = await this.#pool.query('SELECT VERSION() AS version', signal)
    checkVersion(String(server?.['version']))
    if (!this.#options.readOnly) await this.#setUp(signal)
    await this.read([], false, signal)
  }

  async append({ name, request, keepMs, listMs }: Append, signal: AbortSignal): Promise<LockLog> {
    const durations = [keepMs, listMs.lock, listMs.result, listMs.job].map(Math.ceil)
    const [row] = await this.#call(
      'append',
      [nameLiteral(name), base64(request), ...durations],
      signal,
    )
    return logOf(row as Row)
  }

  async read(names: readonly string[], fresh: boolean, signal: AbortSignal): Promise<StoreReading> {
    const rows = await this.#query(
      `SELECT ${NOW_US} AS now, ${IS_READ_ONLY} AS replica, ${IS_SAME_RUN} AS same,
        m.version, m.recovering_us AS since, l.name, l.entries, s.state
      FROM (SELECT 1) one LEFT JOIN holdfast_meta m ON m.id = 1
      LEFT JOIN holdfast_lock l ON l.name IN (${names.map(hex).join() || 'NULL'})
      LEFT JOIN holdfast_snapshot s ON s.name = l.name`,
      signal,
    )
    if (rows[0] === undefined) {
      const [clock] = await this.#pool.query(`SELECT ${NOW_US} AS now`, signal)
      return { timeUs: Number(clock?.['now']), logs: new Map() }
    }
    const { now, replica, same, version, since } = rows[0]
    if (version !== null && version !== VERSION) throw serverError(UNKNOWN_VERSION)
    if (replica && fresh && !this.#options.readOnly) {
      this.#pool.reconnect()
      throw serverError(READ_ONLY)
    }
    const found = rows.filter((row) => row['name'] !== null)
    return {
      timeUs: Number(now),
      // A replica's meta row describes its primary.
      recoveringSinceUs: Number(same || replica ? since : now) || undefined,
      logs: new Map(found.map((row) => [String(row['name']), logOf(row)])),
    }
  }

  async compact(
    name: string,
    entries: readonly LogEntry[],
    snapshot: string,
    signal: AbortSignal,
  ): Promise<void> {
    const last = entries.at(-1)
    if (last === undefined) return
    const length = Buffer.byteLength(entries.map(formatEntry).join(''))
    const offset = length - Buffer.byteLength(formatEntry(last))
    const head = formatEntry({ ...last, request: last.request.slice(0, UNIQUE_LENGTH) }).slice(
      0,
      -1,
    )
    await this.#call('compact', [hex(name), offset, hex(head), length, base64(snapshot)], signal)
  }

  async names(query: NameQuery, signal: AbortSignal): Promise<readonly string[]> {
    const { listing, prefix, after, limit } = query
    // UTF-8 never contains the byte FF.
    const rows = await this.#query(
      `SELECT name FROM holdfast_lock WHERE ${listing}_until > UNIX_TIMESTAMP()
        AND name > ${hex(after)} AND name >= ${hex(prefix)} AND name < CONCAT(${hex(prefix)}, X'FF')
      ORDER BY name LIMIT ${limit}`,
      signal,
    )
    return rows.map((row) => String(row['name']))
  }

  async prune(signal: AbortSignal): Promise<boolean> {
    const [row] = await this.#call('prune', [], signal)
    return Boolean(row?.['more'])
  }

  async endRecovery(signal: AbortSignal): Promise<void> {
    await this.#call('end_recovery', [], signal)
  }

  async diagnose(expected: Expectations, signal: AbortSignal): Promise<readonly Finding[]> {
    const rows = await this.#pool.query(SHOW_VARIABLES, signal)
    const pairs = rows.map((row) => [String(row['Variable_name']), String(row['Value'])] as const)
    return checkVariables(Object.fromEntries(pairs), expected)
  }

  close(): Promise<void> {
    return this.#pool.close()
  }

  #call(name: string, values: (string | number)[], signal: AbortSignal): Promise<Row[]> {
    return this.#query(`CALL ${procedure(name)}(${values.join()})`, signal)
  }

  /** Recreates missing tables, or returns no rows for them if the engine is read-only. */
  async #query(sql: string, signal: AbortSignal, mayInstall = true): Promise<Row[]> {
    const { address, readOnly } = this.#options
    try {
      const rows = await this.#pool.query(sql, signal)
      this.storageLocation = { address }
      return rows
    } catch (error) {
      // InnoDB can report a deadlock between inserts of a key that was just deleted.
      if (errorNumber(error) === DEADLOCK) return await this.#query(sql, signal, mayInstall)
      if (!isMissingObject(error) || !mayInstall) throw error
    }
    if (readOnly) {
      this.storageLocation = { address, missing: 'the Holdfast tables do not exist' }
      return []
    }
    await this.#install(true, signal)
    return await this.#query(sql, signal, false)
  }

  async #setUp(signal: AbortSignal): Promise<void> {
    const found = await this.#pool.query(LIST_PROCEDURES, signal)
    const missing = PROCEDURE_NAMES.filter((one) => !found.some(({ name }) => String(name) === one))
    // Procedures are created last. If they exist, missing tables were dropped.
    if (missing.length > 0) {
      await this.#install(false, signal).catch((error: unknown) => {
        throw setUpError(error, missing)
      })
    }
    if (found.some(({ faulty }) => faulty)) await this.#repair(signal)
  }

  /** Keeps the procedures' names, so that processes of 0.2.0 stop causing pauses too. */
  async #repair(signal: AbortSignal): Promise<void> {
    // This refuses a replica, which a privileged user could otherwise change.
    await this.read([], true, signal)
    try {
      for (const sql of procedureDefinitions('CREATE OR REPLACE PROCEDURE')) {
        await this.#pool.query(sql, signal)
      }
    } catch (error) {
      if (errorNumber(error) === 0) throw error
      process.emitWarning(
        `Holdfast could not replace its faulty procedures at ${this.#options.address} (error ` +
          `${errorNumber(error)}), so each new connection can pause every lock. To repair them, ` +
          "run: HOLDFAST_URL=<an administrator's URL> holdfast run repair -- true",
        { type: 'HoldfastWarning', code: 'faulty-procedures' },
      )
    }
  }

  /** Each statement is idempotent, so concurrent and interrupted installations are harmless. */
  async #install(isLost: boolean, signal: AbortSignal): Promise<void> {
    for (const statement of installation(isLost)) {
      await this.#create(statement, signal)
    }
  }

  async #create(statement: string, signal: AbortSignal): Promise<void> {
    try {
      await this.#pool.query(statement, signal)
    } catch (error) {
      // Another process's set-up can take longer than the session waits for a lock.
      if (errorNumber(error) === LOCK_TIMEOUT) return await this.#create(statement, signal)
      if (errorNumber(error) !== PROCEDURE_EXISTS) throw error
    }
  }
}

function logOf({ entries, state }: Row): LockLog {
  return parseLog(String(entries), (state as Buffer | null)?.toString() ?? null)
}
