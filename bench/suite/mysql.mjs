import { execFile, spawn } from 'node:child_process'
import { mkdirSync, readFileSync, realpathSync } from 'node:fs'
import { userInfo } from 'node:os'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { globSync } from 'tinyglobby'
import { obtain } from '../../scripts/servers.mjs'
import { freePort, waitFor } from './resources.mjs'

/**
 * Starts a server with default durability, unlike those of the tests, which do not sync. Each
 * contender gets its own database.
 * @param {import('./resources.mjs').Resources} scope
 * @param {'mysql' | 'mariadb'} flavor
 * @returns {Promise<import('./backends.mjs').Backend>}
 */
export async function startMysql(scope, flavor) {
  const { createConnection } = await import('mysql2/promise')
  const { pid, origin } = await spawnServer(scope, flavor)
  const admin = await waitFor(flavor, () => createConnection(origin))
  admin.on('error', () => {})
  scope.defer(() => admin.destroy())
  let databases = 0
  let ownQueries = 0
  return {
    pids: async () => [pid],
    async target() {
      const name = `bench${databases++}`
      await admin.query(`CREATE DATABASE ${name}`)
      // Unlike the baseline, Holdfast would use TLS by default.
      return { url: `${origin}/${name}?ssl=false` }
    },
    async usage() {
      const [[{ Value }]] = await admin.query("SHOW GLOBAL STATUS LIKE 'Questions'")
      return { commands: Number(Value) - ++ownQueries }
    },
  }
}

/**
 * The script that creates MariaDB's system tables, without which it cannot store procedures.
 * @param {string} home The folder above the program's, whether it is installed or unpacked.
 */
function findSystemTables(home) {
  const pattern = '{root/usr/,}share/{mariadb,mysql}/{mariadb,mysql}_system_tables.sql'
  const [script] = globSync(pattern, { cwd: home, absolute: true })
  if (!script) throw new Error(`MariaDB's SQL scripts were not found in ${home}.`)
  return script
}

async function spawnServer(scope, flavor) {
  const { bin } = await obtain(flavor)
  const folder = scope.temporaryFolder()
  const data = join(folder, 'data')
  mkdirSync(data)
  const home = dirname(dirname(realpathSync(bin)))
  const args = ['--no-defaults', `--datadir=${data}`, `--user=${userInfo().username}`]
  const initialize = (flag, input) => {
    const done = promisify(execFile)(bin, [...args, flag])
    // A server that fails closes its input, and `done` reports why.
    scope
      .own(done.child)
      .stdin.on('error', () => {})
      .end(input)
    return done
  }
  if (flavor === 'mysql') {
    // The paths that conda compiles in are those of the folder before it was moved.
    args.push(`--basedir=${home}`, '--secure-file-priv=NULL', '--loose-mysqlx=OFF')
    await initialize('--initialize-insecure')
  } else {
    const script = findSystemTables(home)
    const tables = readFileSync(script, 'utf8')
    args.push(`--lc-messages-dir=${dirname(script)}`, '--skip-grant-tables')
    await initialize('--bootstrap', `CREATE DATABASE mysql;\nUSE mysql;\n${tables}`)
  }
  const port = await freePort()
  args.push(
    `--port=${port}`,
    '--bind-address=127.0.0.1',
    `--socket=${join(folder, 'socket')}`,
    '--max-connections=500',
  )
  const { pid } = scope.own(spawn(bin, args, { stdio: 'ignore' }))
  return { pid, origin: `mysql://root@127.0.0.1:${port}` }
}
