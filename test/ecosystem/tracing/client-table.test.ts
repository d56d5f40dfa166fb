// @module-tag ecosystem
// @module-tag tracing
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect, type Finding } from 'holdfast'
import { describe, expect, it } from 'vitest'
import { temporaryFolder } from '../../../scripts/servers/reaper.mjs'
import { startRelay } from '../../../scripts/servers/relay.mjs'
import { untilTrue } from '../../engines/postgres/recovery/helpers.ts'
import { tableAt } from '../../support/docs/prose.ts'
import { startMongodb } from '../../support/servers/mongodb.ts'
import { startMysql } from '../../support/servers/mysql.ts'
import { startPostgres } from '../../support/servers/postgres.ts'
import { startServer } from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'
import {
  type Application,
  isFromDriver,
  type Settings,
  type Span,
  startApplication,
} from './application.ts'
import { exposureIn, storeSecrets } from './secrets.ts'

/** The table at a link: each row's other cells, by its first cell. */
function tableOf(link: string): Map<string, string[]> {
  const cells = tableAt(link).map((row) => row.map((cell) => cell.replaceAll('**', '')))
  return new Map(cells.map(([first = '', ...others]) => [first, others]))
}

/** The expected values are the cells of the documented table, so that it cannot drift. */
const OTHER_TABLE = tableOf('docs/internals/testing.md#spans-of-database-drivers')

const POSTGRES_CLIENTS = [
  { client: 'URL', tags: [] },
  { client: 'pg', tags: ['full'] },
  { client: 'wrapped pg', tags: [] },
  { client: 'Drizzle on pg', tags: ['full'] },
  { client: 'TypeORM 0.3', tags: ['full', 'older-drivers'] },
  { client: 'TypeORM 1', tags: ['full'] },
  { client: 'Prisma 8', tags: ['full', 'prisma8'] },
  { client: 'pg-promise', tags: ['full', 'older-drivers'] },
  { client: 'PGlite', tags: ['full'] },
]

/** The server logs the text of every statement, without its parameters. */
const LOGGED = ['log_statement=all', 'log_parameter_max_length=0']

/** The statement texts so far. Only one of the two sources is in use. */
async function statementsOf(application: Application, log: () => string): Promise<string[]> {
  const embedded = await application.call<string[]>('statements')
  return embedded.length > 0 ? embedded : log().split(/LOG: {2}(?:statement|execute)/)
}

/** A candidate behind a leader. A relay watches for the server's NotificationResponse. */
async function startCandidate(client: string) {
  const server = await startPostgres({ settings: LOGGED })
  let received = ''
  const relay = await startRelay(server.port, ({ toClient }) => ({
    fromServer(bytes) {
      received += bytes.toString('latin1')
      toClient(bytes)
    },
  }))
  const url = relay.urlFor(server.url)
  const application = await startApplication({ client, url })
  await application.call('standBy', client === 'PGlite' ? undefined : server.url)
  const statements = () => statementsOf(application, () => server.log())
  return {
    statements,
    async expectNotification() {
      // The candidate polls until its listener has connected.
      await untilTrue(server.url, 'process <> 0 FROM holdfast.waiter')
      await application.call('takeOver')
      const isNotified = () =>
        received.split('A\0\0\0').some((rest) => rest.startsWith('holdfast', 5))
      await until(isNotified, { what: 'a notification' })
    },
    async expectPolling() {
      await application.call('takeOver')
      expect((await statements()).filter((text) => /\bLISTEN holdfast_/.test(text))).toEqual([])
    },
    async [Symbol.asyncDispose]() {
      for (const one of [application, relay, server]) await one[Symbol.asyncDispose]()
    },
  }
}

/** More than any default pool has connections, so a client that keeps the dead ones runs out. */
const SILENCES = 11

/** Whether calls resume each time that the open connections go silent, while new ones work. */
async function recovers(client: string): Promise<boolean> {
  await using server = await startPostgres()
  await using relay = await startRelay(server.port)
  const url = relay.urlFor(server.url)
  await using application = await startApplication({ client, url, options: {} })
  expect(await application.call('isServedWithin', 60)).toBe(true)
  for (let round = 0; round < SILENCES; round++) {
    relay.silenceConnections()
    if (!(await application.call<boolean>('isServedWithin', 20))) return false
  }
  expect(relay.connections).toBeGreaterThan(SILENCES)
  return true
}

describe.concurrent('PostgreSQL', { tags: ['postgresql'] }, () => {
  for (const { client, tags } of POSTGRES_CLIENTS) {
    const isEmbedded = client === 'PGlite'
    const slow = { tags: [...tags, 'full'] }

    it(`${client}: secrets and notes`, { tags }, async () => {
      await using server = await startPostgres({ settings: LOGGED })
      await using application = await startApplication({ client, url: server.url })
      const { exposure, hasLockName } = await storeSecrets(application)
      const statements = (await statementsOf(application, () => server.log())).join('\n')
      expect(statements).toMatch(/holdfast\.write_record/)
      const findings = await application.call<Finding[]>('findings')
      const severityOf = (code: string) => findings.find((one) => one.code === code)?.severity
      const output = await application.exit()
      expect({
        inStatements: exposureIn(statements),
        inSpans: exposure,
        inOutput: exposureIn(output),
        printsStatements: output.includes('SELECT'),
        hasLockName,
        resultsInStatements: severityOf('results-in-statements'),
      }).toEqual({
        inStatements: isEmbedded ? 'Visible' : 'Hidden',
        inSpans: isEmbedded ? 'Not traced' : 'Hidden',
        inOutput: 'Hidden',
        printsStatements: false,
        hasLockName: !isEmbedded,
        resultsInStatements: isEmbedded ? 'note' : undefined,
      })
    })

    it(`${client}: an idle candidate`, slow, async () => {
      await using candidate = await startCandidate(client)
      // Polling slows down after 20 s. A slow machine can only lower the rate.
      await sleep(25_000)
      const start = performance.now()
      const before = (await candidate.statements()).length
      await sleep(10_000)
      const sent = (await candidate.statements()).length - before
      expect(sent).toBeGreaterThan(0)
      expect(sent / ((performance.now() - start) / 1000)).toBeLessThanOrEqual(6)
      await (isEmbedded ? candidate.expectPolling() : candidate.expectNotification())
    })

    if (isEmbedded) continue

    it(`${client}: silent connections`, slow, async () => {
      expect(await recovers(client)).toBe(true)
    })
  }

  it('URL: secrets are visible after a serialization failure', { tags: ['full'] }, async () => {
    const settings = [...LOGGED, 'default_transaction_isolation=serializable']
    await using server = await startPostgres({ settings })
    await using application = await startApplication({ client: 'URL', url: server.url })
    await using rival = await connect(server.url, { commandTimeoutMs: 30_000 })
    const hasConflicted = async () => {
      await Promise.all([application.call('request'), rival.mutex('request').run(() => {})])
      const spans = await application.call<Span[]>('takeSpans')
      return spans.some(({ text }) => text.includes('SET TRANSACTION ISOLATION'))
    }
    await until(hasConflicted, { what: 'a serialization failure', timeoutMs: 120_000 })
    expect((await storeSecrets(application)).exposure).toBe('Visible')
    expect(exposureIn(server.log())).toBe('Visible')
  })
})

interface Database extends AsyncDisposable, Pick<Settings, 'url'> {
  /** The SQL texts that it has received, if it takes SQL. */
  readonly statements?: (application: Application) => Promise<unknown[]>
}

async function mysql(): Promise<Database> {
  const server = await startMysql({ args: ['--general-log', '--log-output=TABLE'] })
  const statements = () => server.query('SELECT CAST(argument AS CHAR) FROM mysql.general_log')
  return Object.assign(server, { statements })
}

async function sqlite(): Promise<Database> {
  return {
    url: `sqlite:${join(temporaryFolder('holdfast-traced-'), 'locks.db')}`,
    statements: (application) => application.call('statements'),
    async [Symbol.asyncDispose]() {},
  }
}

const OTHER_CLIENTS = [
  { row: 'Redis', client: 'URL', start: startServer, tags: ['redis'] },
  { row: 'Redis', client: 'ioredis', start: startServer, tags: ['redis', 'full'] },
  { row: 'Redis', client: 'node-redis', start: startServer, tags: ['redis', 'full'] },
  { row: 'MySQL', client: 'URL', start: mysql, tags: ['mysql'] },
  { row: 'MySQL', client: 'mysql2', start: mysql, tags: ['mysql', 'full'] },
  {
    row: 'MySQL, two copies of `mysql2`',
    client: 'second mysql2',
    start: mysql,
    tags: ['mysql', 'full'],
  },
  {
    row: 'MySQL, two copies of `mysql2`, instrumentation 0.71',
    client: 'second mysql2',
    olderMysqlTracing: true,
    start: mysql,
    tags: ['mysql', 'full'],
  },
  {
    row: 'MongoDB, driver 7',
    client: 'MongoClient 7',
    start: startMongodb,
    tags: ['mongodb', 'mongodb-clients', 'full'],
  },
  { row: 'MongoDB, driver 8', client: 'URL', start: startMongodb, tags: ['mongodb', 'full'] },
  {
    row: 'MongoDB, driver 8',
    client: 'MongoClient',
    start: startMongodb,
    tags: ['mongodb', 'full'],
  },
  { row: 'SQLite', client: 'SQLite', start: sqlite, tags: [] },
]

describe('other engines', () => {
  it('runs every row of their table', () => {
    expect([...OTHER_TABLE.keys()]).toEqual([...new Set(OTHER_CLIENTS.map(({ row }) => row))])
  })

  it.for([false, true])(
    'MySQL: maskStatement hides secrets and names (0.71: %s)',
    { tags: ['mysql', 'full'] },
    async (olderMysqlTracing) => {
      await using server = await startMysql()
      await using application = await startApplication({
        client: 'second mysql2',
        url: server.url,
        mysqlTracing: { maskStatement: true },
        olderMysqlTracing,
      })
      expect(await storeSecrets(application)).toEqual({ exposure: 'Hidden', hasLockName: false })
    },
  )

  for (const { row, client, olderMysqlTracing = false, start, tags } of OTHER_CLIENTS) {
    it(`${row} (${client}): secrets`, { tags }, async () => {
      await using database: Database = await start()
      const settings = { client, url: database.url, ...(client === 'SQLite' && { options: {} }) }
      await using application = await startApplication({ ...settings, olderMysqlTracing })
      // The first call checks for select() through the traced client, with no arguments of its own.
      if (client === 'node-redis') expect(await application.call('isServedWithin', 60)).toBe(true)
      const { exposure, hasLockName } = await storeSecrets(application)
      const statements = await database.statements?.(application)
      expect(statements).not.toEqual([])
      const inStatements = statements ? exposureIn(JSON.stringify(statements)) : 'No SQL'
      expect([inStatements, exposure]).toEqual(OTHER_TABLE.get(row))
      expect(hasLockName).toBe(start === mysql)
      if (row === 'Redis' && client !== 'URL') {
        // The client is traced, but Holdfast has its own connections.
        await application.call('readOwnKey')
        expect((await application.call<Span[]>('takeSpans')).some(isFromDriver)).toBe(true)
      }
      expect(exposureIn(await application.exit())).toBe('Hidden')
    })
  }
})
