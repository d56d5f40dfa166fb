import { execFile, spawn } from 'node:child_process'
import { chownSync, readFileSync, realpathSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'
import pg from 'pg'
import { obtain } from '../../scripts/servers.mjs'
import { freePort, waitFor } from './resources.mjs'
import { sum } from './statistics.mjs'

const run = promisify(execFile)

const TABLES = "pg_class WHERE relnamespace = to_regnamespace('holdfast') AND relkind = 'r'"
const FOOTPRINT = `SELECT
  (SELECT coalesce(sum(pg_total_relation_size(oid)), 0)::float8 FROM ${TABLES}) AS bytes,
  (SELECT count(*)::int - 1 FROM pg_stat_activity
    WHERE datname = current_database() AND backend_type = 'client backend') AS connections`

/**
 * Starts a server with default durability. Each contender gets its own database, so that two
 * builds each run on their own schema.
 * @param {import('./resources.mjs').Resources} scope
 * @param {{ countStatements?: boolean }} [options] Counting logs every statement, which is slow.
 * @returns {Promise<import('./backends.mjs').Backend>}
 */
export async function startPostgres(scope, { countStatements = false } = {}) {
  const { server, origin } = await spawnServer(scope, countStatements)
  let commands = countStatements ? 0 : Number.NaN
  if (countStatements) {
    createInterface(server.stderr).on('line', (line) => {
      if (/^bench\d+ LOG: +(statement|execute)/.test(line)) commands += 1
    })
  }
  const admin = await waitFor('PostgreSQL', () => connect(`${origin}/postgres`))
  scope.defer(() => admin.end())
  const pids = async () => {
    const { rows } = await admin.query(
      'SELECT pid FROM pg_stat_activity WHERE pid <> pg_backend_pid()',
    )
    return [server.pid, ...rows.map(({ pid }) => pid)]
  }
  // Keeps the last reading of backends that have exited.
  const cpuByPid = new Map()
  let databases = 0
  return {
    pids,
    async target() {
      const name = `bench${databases++}`
      await admin.query(`CREATE DATABASE ${name}`)
      return { url: `${origin}/${name}` }
    },
    async usage() {
      for (const pid of await pids()) cpuByPid.set(pid, cpuUsOf(pid) ?? cpuByPid.get(pid) ?? 0)
      return { commands, cpuUs: sum([...cpuByPid.values()]) || Number.NaN }
    },
    footprint: async ({ url }) => (await query(url, FOOTPRINT))[0],
    async compact({ url }) {
      const tables = await query(url, `SELECT oid::regclass AS name FROM ${TABLES}`)
      await query(url, `VACUUM FULL ${tables.map(({ name }) => name).join(', ')}`)
    },
  }
}

async function spawnServer(scope, logStatements) {
  const programs = dirname(realpathSync((await obtain('postgresql')).bin))
  const cwd = scope.temporaryFolder()
  const options = { cwd, ...(await unprivilegedOwner(cwd)) }
  const init = ['-D', 'data', '-U', 'bench', '-A', 'trust', '-E', 'UTF8', '--locale=C', '--no-sync']
  await run(join(programs, 'initdb'), init, options)
  const port = await freePort()
  const settings = [
    `port=${port}`,
    'listen_addresses=127.0.0.1',
    'unix_socket_directories=',
    'max_connections=300',
    ...(logStatements ? ['log_statement=all', 'log_line_prefix=%d '] : []),
  ]
  const args = ['-D', 'data', ...settings.flatMap((setting) => ['-c', setting])]
  const stdio = ['ignore', 'ignore', logStatements ? 'pipe' : 'ignore']
  const server = scope.own(
    spawn(join(programs, 'postgres'), args, { ...options, stdio }),
    'SIGQUIT',
  )
  return { server, origin: `postgres://bench@127.0.0.1:${port}` }
}

/** `undefined` if the process has exited, or on systems other than Linux. */
function cpuUsOf(pid) {
  try {
    return Number.parseInt(readFileSync(`/proc/${pid}/schedstat`, 'utf8'), 10) / 1000
  } catch {
    return undefined
  }
}

async function connect(url) {
  const client = new pg.Client(url).on('error', () => {})
  await client.connect()
  return client
}

async function query(url, text) {
  const client = await connect(url)
  try {
    return (await client.query(text)).rows
  } finally {
    await client.end()
  }
}

/** PostgreSQL refuses to run as root. */
async function unprivilegedOwner(folder) {
  if (process.getuid?.() !== 0) return {}
  const id = async (flag) =>
    Number((await run('id', [flag, 'postgres']).catch(() => run('id', [flag, 'nobody']))).stdout)
  const [uid, gid] = [await id('-u'), await id('-g')]
  chownSync(folder, uid, gid)
  return { uid, gid }
}
