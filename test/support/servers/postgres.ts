import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { appendFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import pg from 'pg'
import type { PostgresName } from '../../../scripts/servers/obtain.mjs'
import { pgBouncer, postgresServer } from '../../../scripts/servers/postgres.mjs'
import { temporaryFolder } from '../../../scripts/servers/reaper.mjs'
import { until } from '../until.ts'
import { declaredServer } from './declared.ts'

const run = promisify(execFile)

/** A running PostgreSQL, empty, for one test file. */
export interface RunningPostgres extends AsyncDisposable {
  readonly url: string
  readonly port: number
  /** The PID of the postmaster. */
  readonly pid: number
  /** The data directory. */
  readonly data: string
  /** The folder of its programs. For `postgresql`, they include `pg_dump` and `pg_restore`. */
  readonly programs: string
  /** Everything that it has logged. */
  log(): string
  /** Stops the server with an immediate shutdown, which acts like a crash, or a clean one. */
  stop(how: 'crash' | 'shutdown'): Promise<void>
  /** Starts it again on the same port with the same data. */
  start(): Promise<void>
}

/**
 * The reports of deadlocks in a server's log. Those that involve an exclusive table lock come from a
 * test's own TRUNCATE or DROP, because Holdfast takes none.
 */
function deadlocksIn(log: string): string[] {
  const reports = log.match(/deadlock detected\n.*(\n\t.*)*/g) ?? []
  return reports.filter((report) => !report.includes('AccessExclusiveLock on relation'))
}

/** Starts a real server and waits until it is ready. Its disposal fails if it logged a deadlock. */
export async function startPostgres({
  name = 'postgresql',
  settings = [],
  keepsDefaults = false,
  ownIdentifier = false,
  replicaOf,
  backupOf,
  signalFile,
}: {
  readonly name?: PostgresName
  /** More settings, such as `max_connections=200`. */
  readonly settings?: readonly string[]
  /** Leaves `fsync` on. */
  readonly keepsDefaults?: boolean
  /** Runs `initdb`. Other servers copy a template, and so share its system identifier. */
  readonly ownIdentifier?: boolean
  /** Starts as a replica of that server, which is restarted to copy its data. */
  readonly replicaOf?: RunningPostgres
  /** Starts from a base backup of that server, which keeps running. */
  readonly backupOf?: RunningPostgres
  /** Starts the backup as a streaming replica, or in archive recovery. */
  readonly signalFile?: 'standby.signal' | 'recovery.signal'
} = {}): Promise<RunningPostgres> {
  const binary = await declaredServer(name)
  const folder = temporaryFolder('holdfast-postgres-')
  const all = keepsDefaults ? settings : ['fsync=off', ...settings]
  const primary = replicaOf ?? backupOf
  const copyData = async (data: string) => {
    if (backupOf !== undefined) {
      await baseBackup(backupOf, data)
      if (signalFile !== undefined) await writeFile(join(data, signalFile), '')
    } else if (replicaOf !== undefined) {
      await replicaOf.stop('shutdown')
      await run('cp', ['-a', replicaOf.data, data])
      await writeFile(join(data, 'standby.signal'), '')
      await replicaOf.start()
    }
    // Not an argument, which ALTER SYSTEM could not override.
    const source = `host=127.0.0.1 port=${primary?.port} user=holdfast`
    await appendFile(join(data, 'postgresql.auto.conf'), `primary_conninfo = '${source}'\n`)
  }
  const options = { settings: all, ownIdentifier, copyData: primary && copyData }
  const server = await postgresServer(binary, folder, options)
  await server.start()
  return Object.assign(server, {
    stop: (how?: 'crash' | 'shutdown') => server.kill(how === 'crash' ? 'SIGQUIT' : 'SIGINT'),
    async [Symbol.asyncDispose]() {
      await server.kill('SIGQUIT')
      const [deadlock] = existsSync(folder) ? deadlocksIn(server.log()) : []
      await rm(folder, { recursive: true, force: true })
      if (deadlock !== undefined) throw new Error(`PostgreSQL logged: ${deadlock}`)
    },
  })
}

/** Takes a base backup with the low-level API, which needs no `pg_basebackup`. */
async function baseBackup(source: RunningPostgres, target: string): Promise<void> {
  // A file can vanish while it is being copied.
  const copy = (from: string) =>
    until(() => run('cp', ['-a', `${source.data}/${from}`, target]), {
      what: 'a copy',
      timeoutMs: 60_000,
    })
  const client = new pg.Client(source.url)
  await client.connect()
  try {
    const version = await client.query('SHOW server_version_num')
    const [start, stop] =
      Number(version.rows[0].server_version_num) >= 150_000
        ? ["pg_backup_start('test', true)", 'pg_backup_stop(false)']
        : ["pg_start_backup('test', true, false)", 'pg_stop_backup(false, false)']
    await client.query(`SELECT ${start}`)
    await copy('.')
    const { rows } = await client.query(`SELECT labelfile FROM ${stop}`)
    await copy('pg_wal')
    await writeFile(join(target, 'backup_label'), rows[0].labelfile)
    await rm(join(target, 'postmaster.pid'))
  } finally {
    await client.end()
  }
}

/** Deletes all locks in a database. TRUNCATE could deadlock with engines that are still polling. */
export async function forgetLocks(pool: pg.Pool): Promise<void> {
  // Deleting the marker row would start a recovery pause.
  await pool.query("DELETE FROM holdfast.lock WHERE name <> ''")
  for (const table of ['holder', 'waiter', 'long_lease', 'record'])
    await pool.query(`DELETE FROM holdfast.${table}`)
}

/** A running PgBouncer. */
export interface RunningPgBouncer extends AsyncDisposable {
  readonly url: string
  log(): string
  stop(): Promise<void>
  start(): Promise<void>
}

/** Starts a PgBouncer in front of a server. */
export async function startPgBouncer(
  server: Pick<RunningPostgres, 'port'>,
  mode: 'transaction' | 'session' = 'transaction',
  poolSize?: number,
  lines?: readonly string[],
): Promise<RunningPgBouncer> {
  const { bin } = await declaredServer('pgbouncer')
  const folder = temporaryFolder('holdfast-pgbouncer-')
  const pooler = await pgBouncer(bin, folder, server.port, mode, poolSize, lines)
  await pooler.start()
  return Object.assign(pooler, {
    async [Symbol.asyncDispose]() {
      await pooler.stop()
      await rm(folder, { recursive: true, force: true })
    },
  })
}
