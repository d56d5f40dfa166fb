import { systemRandom } from '../../../system/random.ts'
import { FileMonitor, readFileId, statIfExists } from '../disk/file-monitor.ts'
import { WakeFiles } from '../disk/notifications.ts'
import { inheritSidecarGroup } from '../disk/permissions.ts'
import type { Preflight } from '../disk/preflight.ts'
import {
  type Binding,
  prepare,
  prepareTuples,
  type Row,
  type SqliteConnection,
  type Statement,
  type TupleStatement,
  type Value,
} from '../driver/binding.ts'
import { fileError, isBusy, isFull } from '../driver/errors.ts'
import type { MachineClock } from '../platform/machine-clock.ts'
import { Meta, otherMachineError } from '../storage/meta.ts'
import { repairOverflow } from '../storage/overflow.ts'
import { currentProcess, hasExited, Peers, type ProcessIdentity } from '../storage/peers.ts'
import {
  APPLICATION_ID,
  EARLIER_BOOT,
  HOT_STATEMENTS,
  MIGRATIONS,
  NEVER_US,
  STATEMENTS,
} from '../storage/schema.ts'
import { SpaceReserve } from '../storage/space-reserve.ts'
import type { SessionContext, Statements } from '../storage/transaction.ts'

export interface SessionOptions {
  readonly binding: Binding
  readonly path: string
  readonly preflight: Preflight
  readonly machine: MachineClock
  readonly wallMicros: () => number
  /** The file that this engine last opened. Another boot ID in it means another machine. */
  readonly previousFileId: string | undefined
  /** Identifies this engine's registration before a loss. Removing it ends the lost leases. */
  readonly lostWakeFile: string | undefined
  /** Identifies an earlier registration that may still have queue entries. */
  readonly previousWakeFile: string | undefined
  readonly onWake: () => void
  /** Called when the file watcher reports a change to the database. */
  readonly onChange: () => void
  readonly migrations?: readonly string[]
}

/** An open connection, with this engine's row in `process` and its wake-up file. */
export interface Session {
  readonly sql: Statements
  readonly wakeFiles: WakeFiles
  readonly monitor: FileMonitor
  readonly reserve: SpaceReserve
  readonly wakeFile: string
  readonly processId: number
  readonly identity: ProcessIdentity
  /** The schema version. */
  readonly version: number
  readonly fileId: string
  /** False if the earlier registration is missing, and with it this engine's queue entries. */
  readonly isSameDatabase: boolean
  repairOverflow(): void
  close(): void
}

/** Opens, creates or migrates the database. SQLite's errors, such as `SQLITE_BUSY`, propagate. */
export function openSession(options: SessionOptions): Session {
  const { binding, machine, migrations = MIGRATIONS } = options
  const path = options.preflight.prepare()
  const permissions = statIfExists(path)
  if (permissions === undefined) throw replacedError()
  const fileId = readFileId(path)
  const connection = binding(path)
  const wakeFiles = new WakeFiles(`${path}-bells`, permissions)
  try {
    configure(connection, path)
    inheritSidecarGroup(path, permissions)
    const self = currentProcess()
    const wakeFile = systemRandom.identity()
    let isSameDatabase = true
    const initialize = (): number => {
      const wasMigrated = migrate(connection, path, migrations)
      const known = connection.prepare('SELECT bell FROM process').all()
      const names = new Set(known.map((row) => row['bell']))
      options.preflight.drainPreviousUsers(path, (name) => names.has(name))
      if (isNewBoot(connection, machine, wasMigrated)) {
        if (!wasMigrated && options.previousFileId === fileId) throw otherMachineError(path)
        resetAfterBoot(connection, machine, options.wallMicros())
      }
      connection.prepare(STATEMENTS.dropProcessByWakeFile).run(options.lostWakeFile ?? '')
      // Inode numbers are reused, so only the random wake-up file name proves it is the same file.
      isSameDatabase =
        options.previousWakeFile === undefined || isRegistered(connection, options.previousWakeFile)
      const added = register(connection, wakeFiles, self, wakeFile)
      wakeFiles.listen(wakeFile, options.onWake)
      return added
    }
    const reserve = new SpaceReserve(connection, path)
    let processId: number
    try {
      processId = inTransaction(connection, initialize)
    } catch (error) {
      if (!isFull(error)) throw error
      // Restart the WAL to reuse its space. The wake-up file goes first: its registration was
      // rolled back, so it would be mistaken for that of a user of a replaced database.
      wakeFiles.stopListening()
      reserve.reclaim()
      processId = inTransaction(connection, initialize)
    }
    const opened = readFileId(path)
    if (fileId !== opened) {
      throw replacedError()
    }
    options.preflight.markOpened()
    const monitor = new FileMonitor(options.path, path, () => passesIntegrityCheck(binding, path))
    monitor.watch(options.onChange)
    reserve.replenish()
    return {
      sql: prepareAll(connection),
      wakeFiles,
      monitor,
      reserve,
      wakeFile,
      processId,
      identity: self,
      version: migrations.length,
      fileId: opened,
      isSameDatabase,
      repairOverflow: () => repairOverflow(connection),
      close() {
        monitor.unwatch()
        wakeFiles.close()
        try {
          connection.close()
        } catch {
          // Every transaction has already reported its outcome.
        }
      },
    }
  } catch (error) {
    connection.close()
    wakeFiles.close()
    throw error
  }
}

function replacedError(): Error {
  return fileError('connect', 'the file was replaced meanwhile', { transient: true })
}

function configure(connection: SqliteConnection, path: string): void {
  // Small pages, because rows are short and a commit writes whole pages. Affects new files only.
  connection.exec('PRAGMA busy_timeout = 0; PRAGMA page_size = 1024')
  const mode = pragma(connection, 'journal_mode = WAL')
  if (mode !== 'wal') {
    throw fileError('connect', `${JSON.stringify(path)} takes no write-ahead log (${mode})`)
  }
  // A power failure may lose the last commits, but it also ends every holder. The file stays
  // consistent, and fencing tokens still increase because they follow the wall clock.
  connection.exec('PRAGMA synchronous = NORMAL; PRAGMA wal_autocheckpoint = 4000')
}

/** Returns whether any migration ran. Throws for a newer schema or another program's database. */
export function migrate(
  connection: SqliteConnection,
  path: string,
  migrations: readonly string[],
): boolean {
  const version = Number(pragma(connection, 'user_version'))
  const application = Number(pragma(connection, 'application_id'))
  const known = migrations.length
  if (application !== APPLICATION_ID) {
    const tables = connection.prepare('SELECT count(*) AS n FROM sqlite_schema').get()
    if (application !== 0 || version !== 0 || tables?.['n'] !== 0) {
      throw fileError('connect', `${JSON.stringify(path)} is a database of another program`)
    }
    connection.exec(`PRAGMA application_id = ${APPLICATION_ID}`)
  }
  if (version > known) {
    throw fileError(
      'connect',
      `${JSON.stringify(path)} was made by a newer Holdfast (version ${version} of the file, ` +
        `this one knows ${known}); update holdfast in this program`,
    )
  }
  if (version === known) return false
  for (const migration of migrations.slice(version)) connection.exec(migration)
  connection.exec(
    `UPDATE meta SET version = ${known}, era = era + 1; ${STATEMENTS.propagateEra}; ` +
      `PRAGMA user_version = ${known}`,
  )
  return true
}

/** Whether the machine has rebooted since the file was last used. */
function isNewBoot(
  connection: SqliteConnection,
  machine: MachineClock,
  wasMigrated: boolean,
): boolean {
  const { boot } = machine.sources
  const meta = connection.prepare(STATEMENTS.meta).get() as Row
  if (meta['boot'] !== boot) return true
  return boot === '' && (wasMigrated || machine.monotonicUs() < (meta['seen_us'] as number))
}

/** Removes the entries of the previous boot. Fencing tokens and minimum holds are preserved. */
function resetAfterBoot(
  connection: SqliteConnection,
  machine: MachineClock,
  wallMicros: number,
): void {
  const nowUs = machine.monotonicUs()
  const suspendedUs = machine.initialSuspendedUs()
  repairOverflow(connection)
  const cooldowns = connection
    .prepare(
      'SELECT kept.*, used_ms FROM (' +
        'SELECT lock, permits, fence, about, ends_us - granted_us AS length FROM rest ' +
        'UNION ALL SELECT lock, permits, fence, about, min_hold_us FROM holder ' +
        "UNION ALL SELECT id, 1, fence, about, min_hold_us FROM lock WHERE holder <> ''" +
        ') AS kept JOIN lock ON lock.id = kept.lock',
    )
    .all()
  connection.exec(
    'DELETE FROM holder; DELETE FROM waiter; DELETE FROM rest; DELETE FROM process; ' +
      `UPDATE lock SET taken = 0, waiting = 0, quiet_us = ${NEVER_US}, holder = ''`,
  )
  for (const { lock, permits, fence, about, length, used_ms: usedMs } of cooldowns) {
    // The fencing token is the wall-clock time of the grant, unless the clock was once set ahead.
    // In that case the time of last use is the better estimate.
    const beganUs = Math.min(fence as number, (usedMs as number) * 1000)
    // The wall clock may be behind after boot; `Queue.#expirePreBootCooldowns` corrects for that.
    const elapsedUs = Math.max(0, wallMicros - beganUs)
    const leftUs = (length as number) - elapsedUs
    if (leftUs <= 0) continue
    const expiresUs = nowUs + suspendedUs + leftUs
    connection
      .prepare(STATEMENTS.addCooldown)
      .run(
        lock ?? 0,
        permits ?? 0,
        expiresUs,
        fence ?? 0,
        expiresUs - (length as number),
        about ?? '',
        EARLIER_BOOT,
      )
    connection
      .prepare('UPDATE lock SET taken = taken + ?, quiet_us = min(quiet_us, ?) WHERE id = ?')
      .run(permits ?? 0, expiresUs, lock ?? 0)
  }
  connection.prepare(STATEMENTS.recordBoot).run(machine.sources.boot, suspendedUs, nowUs)
  connection.exec(STATEMENTS.propagateEra)
}

/** Unregisters exited processes, registers this engine and returns its ID. */
function register(
  connection: SqliteConnection,
  wakeFiles: WakeFiles,
  self: ProcessIdentity,
  ownWakeFile: string,
): number {
  const keep = new Set<string>()
  const known = connection.prepare('SELECT id, bell, pid, started, namespace FROM process').all()
  for (const { id, bell: wakeFile, pid, started, namespace } of known) {
    const identity = {
      pid: Number(pid),
      started: String(started),
      namespace: String(namespace),
    }
    if (hasExited(identity, self)) connection.prepare(STATEMENTS.dropProcess).run(id ?? 0)
    else keep.add(String(wakeFile))
  }
  wakeFiles.removeAllExcept(keep)
  const added = prepare(connection, STATEMENTS.addProcess).get(
    ownWakeFile,
    self.pid,
    self.started,
    self.namespace,
  )
  return Number(added?.['id'])
}

/** Uses a new connection, because an existing one may have the missing pages cached. */
function passesIntegrityCheck(binding: Binding, path: string): boolean {
  let connection: SqliteConnection | undefined
  try {
    connection = binding(path)
    return pragma(connection, 'quick_check(1)') === 'ok'
  } catch (error) {
    return isBusy(error)
  } finally {
    connection?.close()
  }
}

function isRegistered(connection: SqliteConnection, wakeFile: string): boolean {
  return connection.prepare('SELECT 1 FROM process WHERE bell = ?').get(wakeFile) !== undefined
}

export function createContext(
  { sql, processId, version, identity, wakeFiles }: Session,
  options: Pick<SessionOptions, 'machine' | 'path'> & Pick<SessionContext, 'fenceTtlMs' | 'random'>,
): SessionContext {
  const { machine, path, fenceTtlMs, random } = options
  return {
    sql,
    processId,
    lockIds: new Map(),
    uncontended: new Map(),
    meta: new Meta(sql, machine, version, path),
    peers: new Peers(identity),
    wakeFiles,
    readProcess: (id) => sql.processById.get(id),
    livenessCheckedUs: new Map(),
    fenceTtlMs,
    random,
  }
}

function prepareAll(connection: SqliteConnection): Statements {
  const prepared: Record<string, Statement | TupleStatement> = {}
  for (const [name, sql] of Object.entries(HOT_STATEMENTS))
    prepared[name] = prepareTuples(connection, sql)
  for (const [name, sql] of Object.entries(STATEMENTS)) {
    prepared[name] = prepare(connection, sql)
  }
  return prepared as unknown as Statements
}

function inTransaction<T>(connection: SqliteConnection, work: () => T): T {
  connection.exec(HOT_STATEMENTS.begin)
  try {
    const result = work()
    connection.exec(HOT_STATEMENTS.commit)
    return result
  } catch (error) {
    try {
      connection.exec(STATEMENTS.rollback)
    } catch {
      // SQLite already rolled back.
    }
    throw error
  }
}

function pragma(connection: SqliteConnection, text: string): Value {
  return Object.values(connection.prepare(`PRAGMA ${text}`).get() ?? {})[0] ?? null
}
