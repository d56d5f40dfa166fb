import pg from 'pg'
import { obtain } from '../../scripts/servers/obtain.mjs'
import { postgresServer } from '../../scripts/servers/postgres.mjs'
import { cpuMeter } from './cpu.mjs'

const STATEMENT = /^bench\d+ LOG: +(statement|execute)/gm
const TABLES = "pg_class WHERE relnamespace = to_regnamespace('holdfast') AND relkind = 'r'"
const FOOTPRINT = `SELECT
  (SELECT coalesce(sum(pg_total_relation_size(oid)), 0)::float8 FROM ${TABLES}) AS bytes,
  (SELECT count(*)::int - 1 FROM pg_stat_activity
    WHERE datname = current_database() AND backend_type = 'client backend') AS connections`

/**
 * Starts a server with default durability. Each contender gets its own database, so that two
 * builds each run on their own schema.
 * @param {import('./resources.mjs').Resources} scope
 * @param {{ countStatements?: boolean, autovacuum?: boolean }} [options] Counting logs
 *   every statement, which is slow.
 * @returns {Promise<import('./backends.mjs').Backend>}
 */
export async function startPostgres(scope, { countStatements = false, autovacuum = true } = {}) {
  const logging = countStatements
    ? ['log_statement=all', 'log_line_prefix=%d ', 'log_parameter_max_length=0']
    : []
  const server = await postgresServer(await obtain('postgresql'), scope.temporaryFolder(), {
    settings: ['max_connections=300', `autovacuum=${autovacuum}`, ...logging],
  })
  await scope.start(server, 'SIGQUIT')
  const admin = await connect(server.url)
  scope.defer(() => admin.end())
  const pids = async () => {
    const { rows } = await admin.query(
      'SELECT pid FROM pg_stat_activity WHERE pid <> pg_backend_pid()',
    )
    return [server.pid, ...rows.map(({ pid }) => pid)]
  }
  const cpuUsOf = cpuMeter()
  let databases = 0
  return {
    pids,
    async target() {
      const name = `bench${databases++}`
      await admin.query(`CREATE DATABASE ${name}`)
      return { url: new URL(name, server.url).href }
    },
    async usage() {
      const cpuUs = cpuUsOf(await pids())
      const commands = countStatements ? (server.log().match(STATEMENT)?.length ?? 0) : Number.NaN
      return { commands, cpuUs }
    },
    async logBytes() {
      const { rows } = await admin.query("SELECT pg_current_wal_insert_lsn() - '0/0' AS bytes")
      return Number(rows[0].bytes)
    },
    footprint: async ({ url }) => (await query(url, FOOTPRINT))[0],
    async compact({ url }) {
      const tables = await query(url, `SELECT oid::regclass AS name FROM ${TABLES}`)
      await query(url, `VACUUM FULL ${tables.map(({ name }) => name).join(', ')}`)
    },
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
