import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, readFile, realpath, rename, rm, writeFile } from 'node:fs/promises'
import { tmpdir, userInfo } from 'node:os'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { createConnection } from 'mysql2/promise'
import { cacheFolder, type MysqlName, type ServerBinary } from '../../scripts/servers.mjs'
import { type Daemon, daemon } from './daemon.ts'
import { declaredServer } from './declared.ts'
import { freePort } from './ports.ts'
import { reaper } from './reaper.ts'
import { until } from './until.ts'

const run = promisify(execFile)

export interface MysqlOptions {
  /** The test file declares the tag of the same name. */
  readonly flavor?: MysqlName
  /** Extra arguments, such as `--max-connections=20`, which override the defaults. */
  readonly args?: readonly string[]
}

/** A running MySQL or MariaDB with the empty database `app`. */
export interface RunningMysql extends Daemon, AsyncDisposable {
  readonly flavor: MysqlName
  /** Connects as a user with all privileges on every database, and no global ones. */
  readonly url: string
  readonly rootUrl: string
  readonly port: number
  /** The data directory. */
  readonly data: string
  /** Runs statements as root in `app`, on a new connection. */
  query<Row = Record<string, unknown>>(sql: string, values?: unknown[]): Promise<Row[]>
  /** Starts a read-only asynchronous replica that has caught up. The caller disposes of it. */
  startReplica(): Promise<RunningMysql>
  /** Makes this server a read-only replica. It must have no writes that the source lacks. */
  follow(source: RunningMysql): Promise<void>
  /** Waits until this replica has applied everything that the source has committed. */
  catchUp(source: RunningMysql): Promise<void>
  /** Stops replication and accepts writes, even after a restart. Unapplied writes are lost. */
  promote(): Promise<void>
}

const SMALL = [
  '--innodb-buffer-pool-size=32M',
  '--innodb-log-buffer-size=4M',
  '--innodb-use-native-aio=0',
  '--performance-schema=OFF',
  // Writes still reach the operating system, so they survive SIGKILL.
  '--innodb-flush-method=nosync',
  '--sync-binlog=0',
]
const MYSQL = ['--innodb-redo-log-capacity=8M', '--innodb-doublewrite=OFF', '--loose-mysqlx=OFF']
const MARIADB = ['--innodb-log-file-size=8M', '--aria-pagecache-buffer-size=1M', '--debug-no-sync']

const ACCOUNTS = `CREATE DATABASE app;
CREATE USER IF NOT EXISTS root@'127.0.0.1';
GRANT ALL ON *.* TO root@'127.0.0.1' WITH GRANT OPTION;
CREATE USER holdfast@'127.0.0.1';
GRANT ALL ON \`%\`.* TO holdfast@'127.0.0.1';
`

/** Starts a real server and waits until it is ready. */
export async function startMysql(options: MysqlOptions = {}): Promise<RunningMysql> {
  const { flavor = 'mysql', args = [] } = options
  const isMariadb = flavor === 'mariadb'
  const binary = await declaredServer(flavor)
  const folder = await mkdtemp(join(tmpdir(), 'holdfast-mysql-'))
  reaper.watchFolder(folder)
  const data = join(folder, 'data')
  await run('cp', ['-R', await dataTemplate(binary), data])
  // Option files are read at every start, so a replica stays read-only until it is promoted.
  const optionFile = join(folder, 'my.cnf')
  await writeFile(optionFile, '')
  const port = await freePort()
  const rootUrl = `mysql://root@127.0.0.1:${port}/app`
  const query = async <Row>(sql: string, values: unknown[] = []) => {
    const connection = await createConnection({ uri: rootUrl, multipleStatements: true })
    connection.on('error', () => {})
    try {
      return (await connection.query(sql, values))[0] as Row[]
    } finally {
      await connection.end().catch(() => {})
    }
  }
  const setReadOnly = async (value: 'ON' | 'OFF') => {
    await writeFile(optionFile, `[mysqld]\nread_only=${value}\n`)
    await query(`SET GLOBAL read_only = ${value}`)
  }
  const all = [
    `--defaults-file=${optionFile}`,
    ...(await commonArguments(binary, data)),
    `--port=${port}`,
    `--server-id=${port}`,
    `--socket=${join(folder, 'socket')}`,
    `--tmpdir=${folder}`,
    '--bind-address=127.0.0.1',
    '--skip-name-resolve',
    '--max-connections=500',
    '--log-bin=binlog',
    '--relay-log=relay',
    ...(isMariadb ? ['--log-slave-updates'] : ['--gtid-mode=ON', '--enforce-gtid-consistency']),
    ...args,
  ]
  const process = daemon(binary.bin, all, folder, () => query('SELECT 1'))
  const server: RunningMysql = Object.assign(process, {
    flavor,
    url: `mysql://holdfast@127.0.0.1:${port}/app`,
    rootUrl,
    port,
    data,
    query,
    async startReplica() {
      const replica = await startMysql(options)
      await replica.follow(server)
      return replica
    },
    async follow(source: RunningMysql) {
      await setReadOnly('ON')
      await query(
        isMariadb
          ? `SET GLOBAL gtid_slave_pos = @@gtid_current_pos;
             CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = ?, MASTER_USER = 'root',
               MASTER_USE_GTID = slave_pos, MASTER_CONNECT_RETRY = 1`
          : `CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = ?,
               SOURCE_USER = 'root', SOURCE_AUTO_POSITION = 1, SOURCE_CONNECT_RETRY = 1,
               SOURCE_RETRY_COUNT = 86400`,
        [source.port],
      )
      await query('START REPLICA')
      await server.catchUp(source)
    },
    async catchUp(source: RunningMysql) {
      const [position, hasApplied] = isMariadb
        ? ['@@global.gtid_binlog_pos', 'MASTER_GTID_WAIT(?, 0) = 0']
        : ['@@global.gtid_executed', 'GTID_SUBSET(?, @@global.gtid_executed)']
      const [target] = await source.query(`SELECT ${position} AS gtids`)
      await until(
        async () => {
          const [row] = await server.query(`SELECT ${hasApplied} AS done`, [target?.['gtids']])
          return row?.['done']
        },
        { what: 'the replica to catch up', timeoutMs: 60_000, everyMs: 25 },
      )
    },
    async promote() {
      await query('STOP REPLICA; RESET REPLICA ALL')
      await setReadOnly('OFF')
    },
    async [Symbol.asyncDispose]() {
      await process.kill()
      await rm(folder, { recursive: true, force: true })
    },
  })
  await server.start()
  return server
}

async function commonArguments({ name, bin }: ServerBinary, data: string): Promise<string[]> {
  const common = [`--datadir=${data}`, `--user=${userInfo().username}`, ...SMALL]
  if (name === 'mariadb') return [...common, ...MARIADB, `--lc-messages-dir=${await shared(bin)}`]
  // The paths that conda compiles in are those of the folder before it was moved.
  const home = dirname(dirname(await realpath(bin)))
  return [...common, ...MYSQL, `--basedir=${home}`, '--secure-file-priv=NULL']
}

/** The folder of MariaDB's messages and SQL scripts, whether it is unpacked or installed. */
async function shared(bin: string): Promise<string> {
  const home = dirname(dirname(await realpath(bin)))
  const folder = ['root/usr/share', 'share']
    .flatMap((share) => ['mariadb', 'mysql'].map((name) => join(home, share, name)))
    .find((one) => existsSync(join(one, 'english')))
  if (folder === undefined) throw new Error(`The shared files of ${bin} were not found.`)
  return folder
}

/** An initialised data directory. It is cached, because initialisation takes seconds. */
export async function dataTemplate(binary: ServerBinary): Promise<string> {
  const target = join(cacheFolder(), `${binary.name}-${binary.version}-data`)
  if (existsSync(target)) return target
  await mkdir(cacheFolder(), { recursive: true })
  const folder = await mkdtemp(join(cacheFolder(), '.scratch-'))
  reaper.watchFolder(folder)
  const data = join(folder, 'data')
  await mkdir(data)
  const args = ['--no-defaults', ...(await commonArguments(binary, data)), `--tmpdir=${folder}`]
  if (binary.name === 'mariadb') {
    const script = await mariadbSystemTables(binary.bin)
    const bootstrap = run(binary.bin, [...args, '--bootstrap'])
    // FLUSH PRIVILEGES enables the account statements, which --bootstrap turns off.
    bootstrap.child.stdin?.end(`${script}\nFLUSH PRIVILEGES;\n${ACCOUNTS}`)
    await bootstrap
  } else {
    const script = join(folder, 'accounts.sql')
    await writeFile(script, ACCOUNTS)
    await run(binary.bin, [...args, '--initialize-insecure', `--init-file=${script}`])
    // Each copy generates its own server UUID.
    await rm(join(data, 'auto.cnf'))
  }
  await rename(data, target).catch((error: unknown) => {
    // Another process may have been faster.
    if (!existsSync(target)) throw error
  })
  await rm(folder, { recursive: true })
  return target
}

/** What `mariadb-install-db` runs. That script needs programs from the client package. */
async function mariadbSystemTables(bin: string): Promise<string> {
  const folder = await shared(bin)
  const prefix = existsSync(join(folder, 'mariadb_system_tables.sql')) ? 'mariadb' : 'mysql'
  const scripts = ['system_tables', 'performance_tables', 'system_tables_data'].map((name) =>
    readFile(join(folder, `${prefix}_${name}.sql`), 'utf8'),
  )
  const start = 'CREATE DATABASE IF NOT EXISTS mysql;\nUSE mysql;\nSET @auth_root_socket = NULL;'
  return [start, ...(await Promise.all(scripts))].join('\n')
}
