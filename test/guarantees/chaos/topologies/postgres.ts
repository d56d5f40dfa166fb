import { onceInSchema } from 'holdfast/postgres'
import { startProxy } from '../../../support/network/proxy.ts'
import { startPgBouncer } from '../../../support/servers/postgres.ts'
import { until } from '../../../support/until.ts'
import { EVERY_CALL, type Measurement } from '../history.ts'
import { POSTGRES_TIMEOUTS, type StartTopology } from '../topology.ts'
import { PostgresServers, sql, suspend } from './postgres-servers.ts'

/** Each process connects with its own role, so that its backends can be counted. */
const SETUP = `
  ALTER ROLE holdfast SET statement_timeout = 0;
  CREATE ROLE application SUPERUSER LOGIN;
  DO $$ BEGIN FOR n IN 1..500 LOOP
    EXECUTE format('CREATE ROLE p%s SUPERUSER LOGIN', n);
  END LOOP; END $$;
  CREATE TABLE public.counter (name text PRIMARY KEY, total int NOT NULL);
  CREATE TABLE public.ledger (name text NOT NULL, operation text PRIMARY KEY);
  CREATE TABLE public.debit (request text NOT NULL, receipt text NOT NULL);
  ${onceInSchema()}`

const MEASURE = `
  SELECT 'busy backends' AS what, count(*)::int AS value, 7 AS limit, usename AS process
    FROM pg_stat_activity WHERE usename ~ '^p[0-9]' AND state <> 'idle' GROUP BY usename
  UNION ALL SELECT 'table size', sum(pg_total_relation_size(oid))::int, 64 * 1024 * 1024, NULL
    FROM pg_class WHERE relkind = 'r' AND relnamespace = to_regnamespace('holdfast')`

/** The errors that the faults, `guard` and the workloads' own statements are meant to cause. */
const EXPECTED = new RegExp(
  [
    'canceling statement|canceling autovacuum|could not serialize|on lock \\S*guard-\\d+ has ended',
    'SAVEPOINT can only be used|savepoint "intact" does not exist',
    'current transaction is aborted',
    'prepared transaction|duplicate key value violates unique constraint "counter_pkey"',
    'requested WAL segment|requested starting point|could not receive data from WAL stream',
    '"holdfast[^"]*" does not exist|function holdfast\\..* does not exist',
  ].join('|'),
)

/** A primary with a standby. Every third process goes through PgBouncer in transaction mode. */
export const start: StartTopology = async (random) => {
  const isSynchronous = random.chance(0.5)
  const isolation = random.pick(['read committed', 'repeatable read'])
  const servers = await PostgresServers.start([
    'max_connections=300',
    'max_prepared_transactions=50',
    'shared_buffers=16MB',
    'wal_keep_size=512MB',
    'wal_retrieve_retry_interval=200ms',
    `default_transaction_isolation=${isolation}`,
    `synchronous_standby_names=${isSynchronous ? '*' : ''}`,
  ])
  await sql(servers.primary, SETUP)
  await servers.restoreStandby()
  const { address } = servers
  const pooler = await startPgBouncer({ ...servers.primary, port: address.port })
  const urlOf = (role: string, port: number): string =>
    `postgres://${role}@127.0.0.1:${port}/postgres`
  const restoreStandby = (): Promise<unknown> => servers.restoreStandby()
  return {
    description: `${isSynchronous ? 'synchronous' : 'asynchronous'} standby, ${isolation}`,
    options: {},
    features: ['permits', 'records', 'fifo', 'transactions', 'prepared transactions'],
    clients: ['url', 'pg'],
    url: urlOf('application', address.port),
    pause: 'longest TTL',
    reconnectsSlowly: true,
    network: true,
    processClocks: true,
    async connect(process) {
      const isPooled = Number(process.slice(1)) % 3 === 0
      const targetPort = isPooled ? Number(new URL(pooler.url).port) : address.port
      const link = await startProxy({ targetPort, opaque: true })
      const applicationUrl = urlOf('application', link.port)
      return { url: urlOf(process, link.port), applicationUrl, links: [link] }
    },
    postgres: {
      sql: (text) => sql(servers.primary, text),
      restartPooler: () => pooler.stop().then(() => pooler.start()),
    },
    async primary() {
      const { primary } = servers
      let resume = (): void => {}
      return {
        crashBreaks: [],
        crash: () => primary.stop('crash'),
        // A clean shutdown waits for the standby, so one that is stalled would block it.
        shutDown: () => restoreStandby().then(() => primary.stop('shutdown')),
        start: () => primary.start(),
        suspend: () => void (resume = suspend(primary)),
        resume: () => resume(),
      }
    },
    replica: async () => ({
      failoverBreaks: isSynchronous ? [] : ['Durable records', 'Replicated long leases'],
      dependents: isSynchronous ? [EVERY_CALL] : [],
      stall: () => servers.stallStandby().then(() => restoreStandby),
      disconnect: () => servers.stopStandby().then(() => restoreStandby),
      promote: (onStopped) => servers.promote(onStopped),
    }),
    async repair() {
      if (servers.primary.pid === 0) await servers.primary.start()
      // A standby inherits the settings of the moment at which it was copied.
      for (const server of [servers.primary, await servers.restoreStandby()]) {
        // RESET ALL would also remove the standby's primary_conninfo.
        for (const name of POSTGRES_TIMEOUTS) await sql(server, `ALTER SYSTEM RESET ${name}`)
        await sql(server, 'SELECT pg_reload_conf()')
      }
      // The checks would excuse everything that a detached asynchronous standby loses.
      const streaming = "SELECT 1 FROM pg_stat_replication WHERE state = 'streaming'"
      await until(async () => (await sql(servers.primary, streaming)).length > 0, {
        what: 'the standby to stream',
        timeoutMs: 60_000,
        everyMs: 200,
      })
    },
    async measure() {
      const rows = (await sql(servers.primary, MEASURE)) as Measurement[]
      rows.push({ what: 'log size', value: servers.primary.log().length, limit: 2 ** 22 })
      return rows.map(({ process, ...row }) => ({ ...row, ...(process && { process }) }))
    },
    async residue() {
      const log = [...servers.logs, servers.primary.log()].join('')
      const errors = [...log.matchAll(/(?:ERROR|PANIC): {2}(.*)/g)].map(([, text = '']) => text)
      const unexpected = new Set(errors.filter((text) => !EXPECTED.test(text)))
      return [...unexpected].map((text) => `logged error: ${text}`)
    },
    async stop() {
      await pooler[Symbol.asyncDispose]()
      await servers.stop()
    },
  }
}
