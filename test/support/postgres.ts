import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, existsSync, openSync, readFileSync } from 'node:fs'
import { chown, cp, mkdir, mkdtemp, realpath, rename, rm, writeFile } from 'node:fs/promises'
import { homedir, tmpdir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { promisify } from 'node:util'
import pg from 'pg'
import { cacheFolder, type PostgresName, type ServerBinary } from '../../scripts/servers.mjs'
import { declaredServer } from './declared.ts'
import { reaper } from './reaper.ts'
import { freePort } from './servers.ts'
import { until } from './until.ts'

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
  ownIdentifier = false,
  replicaOf,
  backupOf,
  signalFile,
}: {
  readonly name?: PostgresName
  /** More settings, such as `max_connections=200`. */
  readonly settings?: readonly string[]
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
  const { bin } = binary
  const folder = await mkdtemp(join(tmpdir(), 'holdfast-postgres-'))
  reaper.watchFolder(folder)
  const user = await serverUser()
  // The entry on PATH may be a symlink to a single program.
  const programs = dirname(await realpath(user ? await readable(folder, bin) : bin))
  const data = join(folder, 'data')
  if (user) await chown(folder, user.uid, user.gid)
  if (backupOf !== undefined) {
    await baseBackup(backupOf, data)
    if (user) await chown(join(data, 'backup_label'), user.uid, user.gid)
    if (signalFile !== undefined) await writeFile(join(data, signalFile), '')
  } else if (replicaOf === undefined) {
    const template = templateOf(binary)
    if (ownIdentifier || !existsSync(template)) {
      const args = ['-U', 'holdfast', '-A', 'trust', '-E', 'UTF8', '--locale=C', '--no-sync']
      // The template must not keep the time zone of the test that happens to create it.
      const options = { cwd: folder, env: { ...process.env, TZ: 'UTC' }, ...user }
      await run(join(programs, 'initdb'), ['-D', data, ...args], options)
      if (!ownIdentifier) await saveTemplate(data, template)
    } else {
      await run('cp', ['-R', template, data])
      if (user) await run('chown', ['-R', `${user.uid}:${user.gid}`, data])
    }
  } else {
    await replicaOf.stop('shutdown')
    await run('cp', ['-a', replicaOf.data, data])
    await writeFile(join(data, 'standby.signal'), '')
    await replicaOf.start()
  }
  const port = await freePort()
  const all = ['listen_addresses=127.0.0.1', 'unix_socket_directories=', 'fsync=off', ...settings]
  const primary = replicaOf ?? backupOf
  if (primary !== undefined) {
    all.push(`primary_conninfo=host=127.0.0.1 port=${primary.port} user=holdfast`)
  }
  const args = ['-D', data, '-p', String(port), ...all.flatMap((one) => ['-c', one])]
  const url = `postgres://holdfast@127.0.0.1:${port}/postgres`
  const logFile = join(folder, 'log')
  const log = () => readFileSync(logFile, 'utf8')
  let child: ChildProcess | undefined
  const start = async () => {
    // A pipe would stall the server while a test blocks the event loop.
    const output = openSync(logFile, 'a')
    child = spawn(join(programs, 'postgres'), args, {
      cwd: folder,
      stdio: ['ignore', 'ignore', output],
      ...user,
    })
    closeSync(output)
    reaper.watchProcess(child)
    const options = { what: 'PostgreSQL to start', timeoutMs: 30_000, everyMs: 50 }
    await until(() => acceptsConnections(url), options)
  }
  const stop = async (signal: NodeJS.Signals) => {
    if (child === undefined) return
    const exit = once(child, 'exit')
    child.kill(signal)
    await exit
    child = undefined
  }
  await start()
  return {
    url,
    port,
    data,
    get pid() {
      return child?.pid ?? 0
    },
    programs,
    log,
    start,
    stop: (how) => stop(how === 'crash' ? 'SIGQUIT' : 'SIGINT'),
    async [Symbol.asyncDispose]() {
      await stop('SIGQUIT')
      const [deadlock] = existsSync(logFile) ? deadlocksIn(log()) : []
      await rm(folder, { recursive: true, force: true })
      if (deadlock !== undefined) throw new Error(`PostgreSQL logged: ${deadlock}`)
    },
  }
}

function templateOf({ name, version }: ServerBinary): string {
  return join(cacheFolder(), `${name}-${version}-data`)
}

/** Caches a new data directory, because copying it takes a fraction of the time of `initdb`. */
async function saveTemplate(data: string, template: string): Promise<void> {
  await mkdir(cacheFolder(), { recursive: true })
  const folder = await mkdtemp(join(cacheFolder(), '.scratch-'))
  reaper.watchFolder(folder)
  await run('cp', ['-R', data, join(folder, 'data')])
  await rename(join(folder, 'data'), template).catch((error: unknown) => {
    // Another process may have been faster.
    if (!existsSync(template)) throw error
  })
  await rm(folder, { recursive: true })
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
  stop(): Promise<void>
  start(): Promise<void>
}

/** Starts a PgBouncer in front of a server. */
export async function startPgBouncer(
  server: RunningPostgres,
  mode: 'transaction' | 'session' = 'transaction',
): Promise<RunningPgBouncer> {
  const { bin } = await declaredServer('pgbouncer')
  const folder = await mkdtemp(join(tmpdir(), 'holdfast-pgbouncer-'))
  reaper.watchFolder(folder)
  const user = await serverUser()
  const program = user ? await readable(folder, bin) : bin
  const port = await freePort()
  const settings = join(folder, 'pgbouncer.ini')
  await writeFile(
    settings,
    [
      '[databases]',
      // `auth_type = any` connects as one user, for every client.
      `* = host=127.0.0.1 port=${server.port} user=holdfast`,
      '[pgbouncer]',
      'listen_addr = 127.0.0.1',
      `listen_port = ${port}`,
      'unix_socket_dir =',
      'auth_type = any',
      `pool_mode = ${mode}`,
      'default_pool_size = 10',
      'max_client_conn = 500',
      '',
    ].join('\n'),
  )
  if (user) await chown(folder, user.uid, user.gid)
  const url = `postgres://holdfast@127.0.0.1:${port}/postgres`
  let child: ChildProcess | undefined
  const start = async () => {
    child = spawn(program, [settings], { cwd: folder, stdio: 'ignore', ...user })
    reaper.watchProcess(child)
    await until(() => acceptsConnections(url), { what: 'PgBouncer to start', everyMs: 50 })
  }
  const stop = async () => {
    if (child === undefined) return
    const exit = once(child, 'exit')
    child.kill('SIGTERM')
    await exit
    child = undefined
  }
  await start()
  return {
    url,
    start,
    stop,
    async [Symbol.asyncDispose]() {
      await stop()
      await rm(folder, { recursive: true, force: true })
    },
  }
}

async function acceptsConnections(url: string): Promise<boolean> {
  const client = new pg.Client(url)
  client.on('error', () => {})
  await client.connect()
  await client.end()
  return true
}

/** The user to run as under root, because PostgreSQL and PgBouncer refuse to run as root. */
async function serverUser(): Promise<{ uid: number; gid: number } | undefined> {
  if (process.getuid?.() !== 0) return undefined
  const name = await run('id', ['-u', 'postgres']).then(
    () => 'postgres',
    () => 'nobody',
  )
  const [uid, gid] = await Promise.all(
    ['-u', '-g'].map(async (flag) => Number((await run('id', [flag, name])).stdout)),
  )
  return { uid: uid ?? 0, gid: gid ?? 0 }
}

/** Copies the programs to where another user can read them, as the cache may be in root's home. */
async function readable(folder: string, bin: string): Promise<string> {
  if (!bin.startsWith(cacheFolder()) && !bin.startsWith(homedir())) return bin
  const copy = join(folder, 'programs')
  await cp(dirname(dirname(bin)), copy, { recursive: true, verbatimSymlinks: true })
  return join(copy, 'bin', basename(bin))
}
