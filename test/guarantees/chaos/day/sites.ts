/** The servers of an ordinary day, with default settings, and their routine maintenance. */
import { execFile } from 'node:child_process'
import { realpathSync } from 'node:fs'
import { dirname } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { loadBinding } from '../../../../src/engines/sqlite/driver/binding.ts'
import { startCluster } from '../../../support/servers/cluster.ts'
import { declaredServer } from '../../../support/servers/declared.ts'
import { startMongodb } from '../../../support/servers/mongodb.ts'
import { startMysql } from '../../../support/servers/mysql.ts'
import { startPostgres } from '../../../support/servers/postgres.ts'
import { startSentinel } from '../../../support/servers/sentinel.ts'
import { type RunningServer, startServer } from '../../../support/servers/servers.ts'
import { until } from '../../../support/until.ts'
import { sql } from '../topologies/postgres-servers.ts'
import { SLOW, untilLinked } from '../topologies/redis-common.ts'

const run = promisify(execFile)

export const PROCESSES = ['p1', 'p2'] as const

export interface Load {
  /** Multiplies the number of concurrent callers. */
  readonly factor: number
  /** Each caller pauses for a random time up to this between calls. */
  readonly maxPauseMs: number
}

export interface Site {
  url(process: string): string
  /** The ports that the processes reach with latency. */
  readonly ports: readonly number[]
  readonly options: { readonly afterFailover?: 'wait' }
  /** Replaces the usual load on the default pool. */
  readonly load?: Load
  readonly connectionLimit: number
  /** A process's connections, as the server counts them. Without it, the proxies count. */
  connections?(process: string): Promise<number>
  /** Takes an online backup and adds a replica. Rejects unless both complete. */
  maintain(): Promise<void>
}

export interface Context {
  readonly folder: string
  readonly durationMs: number
  readonly hasSmallestPool: boolean
  /** Disposes of the resource when the day ends. */
  readonly use: <T extends AsyncDisposable>(resource: T) => T
}

const FILLER_KEYS = 200
const REDIS = { args: ['--repl-diskless-sync-delay', '0', '--rdbcompression', 'no'] }
const hostsOf = (servers: readonly { port: number }[]): string =>
  servers.map(({ port }) => `127.0.0.1:${port}`).join()

/** The first of `servers` is the primary that is maintained. */
function redisSite(
  { use, durationMs }: Context,
  url: string,
  servers: readonly RunningServer[],
): Site {
  const primary = servers[0]!
  return {
    url: () => url,
    ports: servers.map(({ port }) => port),
    options: { afterFailover: 'wait' },
    // Redis has no pool, and no documented limit. This is the one of the fault runs.
    connectionLimit: 30,
    async maintain() {
      // The hash tag selects the first shard of a Cluster.
      const filler = Array.from({ length: FILLER_KEYS }, (_, n) => [`{b}${n}`, 'x'.repeat(1024)])
      await primary.call('mset', ...filler.flat())
      await primary.call('bgsave')
      const isSaved = async (): Promise<boolean> =>
        /rdb_bgsave_in_progress:0[^]*rdb_last_bgsave_status:ok/.test(
          await primary.cli('info', 'persistence'),
        )
      await until(isSaved, { what: 'the backup', ...SLOW })

      // The replica replies while it loads, so its delay can be removed at the right time.
      const delayUs = String(Math.ceil((durationMs * 1000) / FILLER_KEYS))
      const args = ['--key-load-delay', delayUs, '--loading-process-events-interval-bytes', '1024']
      const replica = use(await startServer({ args }))
      await replica.call('replicaof', primary.host, primary.port)
      const isLoading = async (): Promise<boolean> =>
        /^loading:1/m.test(await replica.cli('info', 'persistence'))
      await until(isLoading, { what: 'the replica to load', ...SLOW })
      await sleep(durationMs)
      await replica.call('config', 'set', 'key-load-delay', 0)
      await untilLinked(replica)
    },
  }
}

async function mysqlSite(
  flavor: 'mysql' | 'mariadb',
  { use, folder, hasSmallestPool }: Context,
): Promise<Site> {
  const programs = dirname(realpathSync((await declaredServer('mysql-client')).bin))
  const server = use(await startMysql({ flavor }))
  for (const user of PROCESSES) {
    await server.query(`CREATE USER ${user}@'127.0.0.1'; GRANT ALL ON app.* TO ${user}@'127.0.0.1'`)
  }
  return {
    url: (user) =>
      `mysql://${user}@127.0.0.1:${server.port}/app${hasSmallestPool ? '?connection_limit=1' : ''}`,
    ports: [server.port],
    options: {},
    connectionLimit: hasSmallestPool ? 1 : 5,
    connections: async (user) =>
      (await server.query('SELECT 1 FROM information_schema.processlist WHERE user = ?', [user]))
        .length,
    async maintain() {
      // MySQL's tool also dumps MariaDB's tables, but not its procedures.
      const own =
        flavor === 'mysql'
          ? ['--routines']
          : ['--column-statistics=0', `--plugin-dir=${programs}/../lib/plugin`]
      const address = ['--host=127.0.0.1', `--port=${server.port}`, '--user=root']
      await run(`${programs}/mysqldump`, [
        '--no-defaults',
        ...address,
        ...own,
        '--single-transaction',
        `--result-file=${folder}/backup`,
        'app',
      ])
      use(await server.startReplica())
    },
  }
}

export const sites: Readonly<Record<string, (context: Context) => Promise<Site>>> = {
  async redis(context) {
    const server = context.use(await startServer(REDIS))
    return redisSite(context, server.url, [server])
  },

  async sentinel(context) {
    const sentinel = context.use(
      await startSentinel({ ...REDIS, replicas: 1, downAfterMs: 30_000 }),
    )
    const url = `redis+sentinel://${hostsOf(sentinel.addresses)}/${sentinel.name}`
    return redisSite(context, url, [await sentinel.primary()])
  },

  async cluster(context) {
    const cluster = context.use(
      await startCluster({ ...REDIS, replicas: 0, nodeTimeoutMs: 15_000 }),
    )
    const servers = cluster.nodes.map(({ server }) => server)
    return redisSite(context, `redis+cluster://${hostsOf(servers)}`, servers)
  },

  async quorum(context) {
    const servers = await Promise.all([0, 1, 2].map(() => startServer(REDIS).then(context.use)))
    const url = `quorum:${servers.map((server) => server.url).join()}`
    return { ...redisSite(context, url, servers), options: {} }
  },

  async postgres({ use, folder, hasSmallestPool }) {
    const server = use(await startPostgres({ settings: ['wal_keep_size=512MB'] }))
    for (const role of PROCESSES) await sql(server, `CREATE ROLE ${role} SUPERUSER LOGIN`)
    return {
      url: (role) =>
        `postgres://${role}@127.0.0.1:${server.port}/postgres${hasSmallestPool ? '?connection_limit=1' : ''}`,
      ports: [server.port],
      options: {},
      // Simultaneous calls share statements, so only independent arrivals keep the pool full.
      load: { factor: 48, maxPauseMs: 2000 },
      connectionLimit: hasSmallestPool ? 1 : 7,
      connections: async (role) =>
        (await sql(server, `SELECT 1 FROM pg_stat_activity WHERE usename = '${role}'`)).length,
      async maintain() {
        await run(`${server.programs}/pg_dump`, [`--file=${folder}/backup`, server.url])
        use(await startPostgres({ backupOf: server, signalFile: 'standby.signal' }))
        const streaming = `SELECT 1 FROM pg_stat_replication WHERE state = 'streaming'`
        await until(async () => (await sql(server, streaming)).length > 0, {
          what: 'the standby',
          ...SLOW,
        })
      },
    }
  },

  mysql: (context) => mysqlSite('mysql', context),
  mariadb: (context) => mysqlSite('mariadb', context),

  async mongodb({ use, folder, hasSmallestPool }) {
    const replicaSet = use(await startMongodb())
    const primary = await replicaSet.primary()
    return {
      url: (name) => `${replicaSet.url}&appName=${name}${hasSmallestPool ? '&maxPoolSize=1' : ''}`,
      ports: [primary.port],
      options: {},
      // The driver adds two monitoring connections.
      connectionLimit: (hasSmallestPool ? 1 : 10) + 2,
      async connections(appName) {
        const { inprog } = await primary.command({ currentOp: 1, $all: true, appName })
        return (inprog as { connectionId?: number }[]).filter((each) => each.connectionId).length
      },
      // The backup is a copy of the files of a hidden member, which is locked meanwhile.
      async maintain() {
        const args = ['--replSet=holdfast', '--oplogSize=256']
        const member = use(await startMongodb({ standalone: true, args })).members[0]!
        const { config } = await primary.command({ replSetGetConfig: 1 })
        config.members.push({ _id: 1, host: member.host, hidden: true, priority: 0, votes: 0 })
        await primary.command({ replSetReconfig: { ...config, version: config.version + 1 } })
        await until(async () => (await member.command({ hello: 1 }))['secondary'], {
          what: 'the initial sync',
          ...SLOW,
          everyMs: 500,
        })
        const { parsed } = await member.command({ getCmdLineOpts: 1 })
        await member.command({ fsync: 1, lock: true })
        await run('cp', ['-R', parsed.storage.dbPath, `${folder}/backup`])
        await member.command({ fsyncUnlock: 1 })
      },
    }
  },

  sqlite: async ({ folder }) => ({
    url: () => `sqlite:${folder}/locks.db`,
    ports: [],
    options: {},
    connectionLimit: 0,
    async maintain() {
      const connection = loadBinding()(`${folder}/locks.db`)
      connection.exec(`PRAGMA busy_timeout = 30000; VACUUM INTO '${folder}/backup'`)
      connection.close()
    },
  }),
}
