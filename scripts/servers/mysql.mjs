// @ts-check
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, readFile, realpath, rm, writeFile } from 'node:fs/promises'
import { userInfo } from 'node:os'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { createConnection } from 'mysql2/promise'
import { daemon } from './daemon.mjs'
import { freePort } from './ports.mjs'
import { reaper } from './reaper.mjs'

/** @import { ServerBinary } from './obtain.mjs' */

const ACCOUNTS = `CREATE DATABASE app;
CREATE USER IF NOT EXISTS root@'127.0.0.1';
GRANT ALL ON *.* TO root@'127.0.0.1' WITH GRANT OPTION;
CREATE USER holdfast@'127.0.0.1';
GRANT ALL ON \`%\`.* TO holdfast@'127.0.0.1';
`

/**
 * Describes a MySQL or MariaDB with default durability. `folder` has its initialised `data`.
 * @param {ServerBinary} binary
 * @param {string} folder
 * @param {(port: number) => readonly string[]} argsFor More arguments, which override the defaults.
 */
export async function mysqlServer(binary, folder, argsFor) {
  const optionFile = join(folder, 'my.cnf')
  await writeFile(optionFile, '')
  const port = await freePort()
  const rootUrl = `mysql://root@127.0.0.1:${port}/app`
  /** @type {<Row>(sql: string, values?: unknown[]) => Promise<Row[]>} */
  const query = async (sql, values = []) => {
    const connection = await createConnection({ uri: rootUrl, multipleStatements: true })
    connection.on('error', () => {})
    try {
      return /** @type {never[]} */ ((await connection.query(sql, values))[0])
    } finally {
      await connection.end().catch(() => {})
    }
  }
  const args = [
    `--defaults-file=${optionFile}`,
    ...(await commonArguments(binary, join(folder, 'data'))),
    `--port=${port}`,
    `--socket=${join(folder, 'socket')}`,
    '--bind-address=127.0.0.1',
    '--max-connections=500',
    ...argsFor(port),
  ]
  const server = daemon(binary.bin, args, folder, () => query('SELECT 1'))
  return Object.assign(server, { port, rootUrl, optionFile, query })
}

/**
 * Creates a data directory with the empty database `app`, and the users `root` and `holdfast`.
 * @param {ServerBinary} binary
 * @param {string} data
 * @param {readonly string[]} [moreArgs]
 */
export async function initializeMysql(binary, data, moreArgs = []) {
  await mkdir(data)
  const folder = dirname(data)
  const common = await commonArguments(binary, data)
  /** @param {string[]} flags */
  const run = (...flags) => {
    const args = ['--no-defaults', ...common, ...moreArgs, `--tmpdir=${folder}`, ...flags]
    const done = promisify(execFile)(binary.bin, args)
    reaper.watchProcess(done.child)
    return done
  }
  if (binary.name === 'mariadb') {
    // FLUSH PRIVILEGES enables the account statements, which --bootstrap turns off.
    const script = `${await mariadbSystemTables(binary.bin)}\nFLUSH PRIVILEGES;\n${ACCOUNTS}`
    const bootstrap = run('--bootstrap')
    // A server that fails closes its input, and `bootstrap` reports why.
    bootstrap.child.stdin?.on('error', () => {}).end(script)
    await bootstrap
  } else {
    const script = join(folder, 'accounts.sql')
    await writeFile(script, ACCOUNTS)
    await run('--initialize-insecure', `--init-file=${script}`)
    // Each copy generates its own server UUID.
    await rm(join(data, 'auto.cnf'))
  }
}

/**
 * @param {ServerBinary} binary
 * @param {string} data
 */
async function commonArguments({ name, bin }, data) {
  const common = [`--datadir=${data}`, `--user=${userInfo().username}`]
  if (name === 'mariadb') return [...common, `--lc-messages-dir=${await shared(bin)}`]
  // The paths that conda compiles in are those of the folder before it was moved.
  const home = dirname(dirname(await realpath(bin)))
  return [...common, `--basedir=${home}`, '--secure-file-priv=NULL', '--loose-mysqlx=OFF']
}

/**
 * The folder of MariaDB's messages and SQL scripts, whether it is unpacked or installed.
 * @param {string} bin
 */
async function shared(bin) {
  const home = dirname(dirname(await realpath(bin)))
  const folder = ['root/usr/share', 'share']
    .flatMap((share) => ['mariadb', 'mysql'].map((name) => join(home, share, name)))
    .find((one) => existsSync(join(one, 'english')))
  if (folder === undefined) throw new Error(`The shared files of ${bin} were not found.`)
  return folder
}

/**
 * What `mariadb-install-db` runs. That script needs programs from the client package.
 * @param {string} bin
 */
async function mariadbSystemTables(bin) {
  const folder = await shared(bin)
  const prefix = existsSync(join(folder, 'mariadb_system_tables.sql')) ? 'mariadb' : 'mysql'
  const scripts = ['system_tables', 'performance_tables', 'system_tables_data'].map((name) =>
    readFile(join(folder, `${prefix}_${name}.sql`), 'utf8'),
  )
  const start = 'CREATE DATABASE IF NOT EXISTS mysql;\nUSE mysql;\nSET @auth_root_socket = NULL;'
  return [start, ...(await Promise.all(scripts))].join('\n')
}
