import { execFile } from 'node:child_process'
import { appendFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { Daemon } from '../../../scripts/servers/daemon.mjs'
import { initializeMysql, mysqlServer } from '../../../scripts/servers/mysql.mjs'
import type { MysqlName, ServerBinary } from '../../../scripts/servers/obtain.mjs'
import { temporaryFolder } from '../../../scripts/servers/reaper.mjs'
import { cachedTemplate } from '../../../scripts/servers/template.mjs'
import { until } from '../until.ts'
import { declaredServer } from './declared.ts'

const run = promisify(execFile)

export interface MysqlOptions {
  /** The test file declares the tag of the same name. */
  readonly flavor?: MysqlName
  /** Extra arguments, such as `--max-connections=20`, which override the defaults. */
  readonly args?: readonly string[]
  /** Omits the settings that make tests faster, including the replicas' quick retries. */
  readonly keepsDefaults?: boolean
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
  /** Read at every start. Its last line for a setting applies, unless an argument overrides it. */
  readonly optionFile: string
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
]
const FAST = [
  '--performance-schema=OFF',
  // Writes still reach the operating system, so they survive SIGKILL.
  '--innodb-flush-method=nosync',
  '--sync-binlog=0',
]
const MYSQL = {
  small: ['--innodb-redo-log-capacity=8M'],
  fast: ['--innodb-doublewrite=OFF'],
  retries: ', SOURCE_CONNECT_RETRY = 1, SOURCE_RETRY_COUNT = 86400',
}
const MARIADB = {
  small: ['--innodb-log-file-size=8M', '--aria-pagecache-buffer-size=1M'],
  fast: ['--debug-no-sync'],
  retries: ', MASTER_CONNECT_RETRY = 1',
}

function tuning({ name }: ServerBinary, keepsDefaults = false): string[] {
  const { small, fast } = name === 'mariadb' ? MARIADB : MYSQL
  return [...SMALL, ...small, ...(keepsDefaults ? [] : [...FAST, ...fast])]
}

/** Starts a real server and waits until it is ready. */
export async function startMysql(options: MysqlOptions = {}): Promise<RunningMysql> {
  const { flavor = 'mysql', args = [], keepsDefaults } = options
  const isMariadb = flavor === 'mariadb'
  const binary = await declaredServer(flavor)
  const folder = temporaryFolder('holdfast-mysql-')
  const data = join(folder, 'data')
  await run('cp', ['-R', await dataTemplate(binary), data])
  const process = await mysqlServer(binary, folder, (port) => [
    ...tuning(binary, keepsDefaults),
    `--server-id=${port}`,
    `--tmpdir=${folder}`,
    '--skip-name-resolve',
    '--log-bin=binlog',
    '--relay-log=relay',
    ...(isMariadb ? ['--log-slave-updates'] : ['--gtid-mode=ON', '--enforce-gtid-consistency']),
    ...args,
  ])
  const { port, optionFile, query } = process
  const setReadOnly = async (value: 'ON' | 'OFF') => {
    // Option files are read at every start, so a replica stays read-only until it is promoted.
    await appendFile(optionFile, `[mysqld]\nread_only=${value}\n`)
    await query(`SET GLOBAL read_only = ${value}`)
  }
  const server: RunningMysql = Object.assign(process, {
    flavor,
    url: `mysql://holdfast@127.0.0.1:${port}/app`,
    data,
    async startReplica() {
      const replica = await startMysql(options)
      await replica.follow(server)
      return replica
    },
    async follow(source: RunningMysql) {
      await setReadOnly('ON')
      const retries = keepsDefaults ? '' : (isMariadb ? MARIADB : MYSQL).retries
      await query(
        isMariadb
          ? `SET GLOBAL gtid_slave_pos = @@gtid_current_pos;
             CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = ?, MASTER_USER = 'root',
               MASTER_USE_GTID = slave_pos${retries}`
          : `CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = ?,
               SOURCE_USER = 'root', SOURCE_AUTO_POSITION = 1${retries}`,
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

/** An initialised data directory. It is cached, because initialisation takes seconds. */
export function dataTemplate(binary: ServerBinary): Promise<string> {
  return cachedTemplate(binary, (data) => initializeMysql(binary, data, tuning(binary)))
}
