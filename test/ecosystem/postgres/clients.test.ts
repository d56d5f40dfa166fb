// @module-tag ecosystem
import { inspect } from 'node:util'
import { sql as text } from 'drizzle-orm'
import { drizzle } from 'drizzle-orm/node-postgres'
import { createHoldfast, LeaseLostError } from 'holdfast'
import { guard, type PostgresClient, postgres } from 'holdfast/postgres'
import knex from 'knex'
import { Kysely, ParseJSONResultsPlugin, PostgresDialect, sql } from 'kysely'
import pg from 'pg'
import postgresJs from 'postgres'
import { Sequelize } from 'sequelize'
import { DataSource } from 'typeorm'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { expectSharedReads } from '../../engines/postgres/job-records.ts'
import { exercises } from '../../support/clients/matrix.ts'
import { fullIf } from '../../support/repeats.ts'
import {
  type RunningPgBouncer,
  type RunningPostgres,
  startPgBouncer,
  startPostgres,
} from '../../support/servers/postgres.ts'
import { startPglite } from './pglite.ts'

/** A client, created the way its users would. */
interface Opened {
  readonly client: PostgresClient
  /** Runs `work` in a transaction. `write` executes a statement in it. */
  transaction(
    work: (transaction: PostgresClient, write: (text: string) => Promise<unknown>) => Promise<void>,
  ): Promise<unknown>
  close(): Promise<unknown>
}

/** Mimics Pgpool-II and similar proxies, which send apparent reads to a replica. Here they fail. */
class ReadSplittingClient extends pg.Client {
  override query(...args: unknown[]): never {
    const [first] = args
    const text = typeof first === 'string' ? first : String((first as { text?: string }).text)
    const isRead = /^\s*SELECT\b/i.test(text) && !/\bFOR UPDATE$/i.test(text)
    if (isRead) throw new Error(`a replica was asked: ${text}`)
    return super.query(...(args as [string])) as never
  }
}

function throughPool(client: pg.Pool): Opened {
  return {
    client,
    async transaction(work) {
      const one = await client.connect()
      try {
        await one.query('BEGIN')
        await work(one, (query) => one.query(query))
        await one.query('COMMIT')
      } catch (error) {
        await one.query('ROLLBACK')
        throw error
      } finally {
        one.release()
      }
    },
    close: () => client.end(),
  }
}

const libraries: Record<string, (url: string) => Promise<Opened>> = {
  async pg(url) {
    return throughPool(new pg.Pool({ connectionString: url }))
  },
  async 'pg with read replicas'(url) {
    return throughPool(new pg.Pool({ connectionString: url, Client: ReadSplittingClient }))
  },
  async 'postgres.js'(url) {
    // Its documentation requires this behind PgBouncer.
    const client = postgresJs(url, { prepare: false })
    return {
      client,
      transaction: (work) =>
        client.begin((one) => work(one, async (query) => await one.unsafe(query))),
      close: () => client.end(),
    }
  },
  async Knex(url) {
    const client = knex({ client: 'pg', connection: url })
    return {
      client,
      transaction: (work) =>
        client.transaction((one) => work(one, async (query) => await one.raw(query))),
      close: () => client.destroy(),
    }
  },
  async Kysely(url) {
    const pool = new pg.Pool({ connectionString: url })
    const client = new Kysely<Record<string, never>>({ dialect: new PostgresDialect({ pool }) })
    return {
      client,
      transaction: (work) =>
        client.transaction().execute((one) => work(one, (query) => sql.raw(query).execute(one))),
      close: () => client.destroy(),
    }
  },
  async Drizzle(url) {
    const pool = new pg.Pool({ connectionString: url })
    const client = drizzle(pool)
    return {
      client,
      transaction: (work) =>
        client.transaction((one) => work(one, async (query) => await one.execute(text.raw(query)))),
      close: () => pool.end(),
    }
  },
  async TypeORM(url) {
    const client = await new DataSource({ type: 'postgres', url }).initialize()
    return {
      client,
      transaction: (work) => client.transaction((one) => work(one, (query) => one.query(query))),
      close: () => client.destroy(),
    }
  },
  async Sequelize(url) {
    const { hostname: host, port, pathname, username, password } = new URL(url)
    const write = { host, port, database: pathname.slice(1), username, password }
    const client = new Sequelize({
      dialect: 'postgres',
      logging: false,
      // The replica is unreachable, so any Holdfast statement that is routed there fails.
      replication: { write, read: [{ ...write, port: '1' }] },
    })
    return {
      client,
      transaction: (work) =>
        client.transaction((one) =>
          work(one, (query) => client.query(query, { transaction: one })),
        ),
      close: () => client.close(),
    }
  },
  async PGlite() {
    const client = await startPglite()
    return {
      client,
      transaction: (work) => client.transaction((one) => work(one, (query) => one.query(query))),
      close: () => client.close(),
    }
  },
}

describe("PostgreSQL through the application's client", {
  tags: ['postgresql', 'pgbouncer'],
}, () => {
  let server: RunningPostgres
  let pooler: RunningPgBouncer
  beforeAll(async () => {
    server = await startPostgres()
    pooler = await startPgBouncer(server)
  })
  afterAll(async () => {
    await pooler[Symbol.asyncDispose]()
    await server[Symbol.asyncDispose]()
  })

  it('reads replies unchanged through a Kysely plugin that parses JSON', async () => {
    const pool = new pg.Pool({ connectionString: server.url })
    const plugins = [new ParseJSONResultsPlugin()]
    const client = new Kysely({ dialect: new PostgresDialect({ pool }), plugins })
    const holdfast = createHoldfast({ engine: postgres(client, { commandTimeoutMs: 30_000 }) })
    const { fence } = await holdfast.mutex('parsed').ownedBy('ann').acquire({ ttlMs: 60_000 })
    expect(await holdfast.inspect('parsed')).toMatchObject({ holders: [{ fence }] })
    expect(await holdfast.mutex('parsed').ownedBy('ann').release()).toBe(true)
    expect(await holdfast.diagnose()).toMatchObject([
      { code: 'weak-durability' },
      { code: 'not-listening' },
      { code: 'silent-connections', severity: 'note' },
      { code: 'results-in-statements', severity: 'note' },
    ])
    await holdfast.close()
    await client.destroy()
  })

  for (const [name, open] of Object.entries(libraries)) {
    it(`keeps a result out of the error of a failed write: ${name}`, async () => {
      const opened = await open(server.url)
      const holdfast = createHoldfast({ engine: postgres(opened.client) })
      const alter = (action: string) =>
        opened.transaction(
          async (_, write) => void (await write(`ALTER TABLE holdfast.record ${action}`)),
        )
      const work = () => alter('ADD CONSTRAINT refuse CHECK (false) NOT VALID').then(() => 'secret')
      const error = await holdfast.once(`refused ${name}`, work).catch((thrown: unknown) => thrown)
      await holdfast.close()
      await alter('DROP CONSTRAINT refuse')
      await opened.close()
      expect(String(error)).toMatch(/^ResultError.*check constraint/)
      expect(inspect(error, { depth: 10 })).not.toContain('secret')
      expect(server.log()).not.toContain('secret')
    })

    // PGlite is a database inside the process.
    for (const way of name === 'PGlite' ? ['within'] : ['directly', 'behind PgBouncer']) {
      const tier = fullIf(way === 'behind PgBouncer' && name !== 'pg')
      it(
        `supports every kind of lock and guards a transaction: ${name}, ${way}`,
        tier,
        async () => {
          const opened = await open(way === 'directly' ? server.url : pooler.url)
          const [a, b] = [1, 2].map(() => createHoldfast({ engine: postgres(opened.client) }))
          if (a === undefined || b === undefined) return
          try {
            // A rollback by the application would undo the locks.
            const within = opened.transaction(async (transaction) => void postgres(transaction))
            await expect(within).rejects.toThrow('single connection or a transaction')
            await expectSharedReads(a.engine)
            for (const [kind, exercise] of exercises) await exercise(a, b, `${name} ${way} ${kind}`)
            const mutex = a.mutex(`${name} ${way}`)
            const lease = await mutex.acquire()
            const table = `by_${name}_${way}`.replaceAll(/\W/g, '_')
            await opened.transaction(async (transaction, write) => {
              await guard(lease, transaction)
              await write(`CREATE TABLE IF NOT EXISTS ${table} AS SELECT 1 AS one`)
              // PGlite has one connection, which the transaction occupies.
              if (name === 'PGlite') return
              await lease.release()
              expect(await mutex.tryAcquire()).toBeNull()
            })
            await lease.release()
            const next = await mutex.acquire({ timeoutMs: 5000 })
            await b.forceRelease(mutex.name)
            const late = opened.transaction(async (transaction, write) => {
              await guard(next, transaction)
              await write(`DROP TABLE ${table}`)
            })
            await expect(late).rejects.toBeInstanceOf(LeaseLostError)
            await expect(guard(next, opened.client)).rejects.toThrow()
          } finally {
            await Promise.all([a.close(), b.close()])
            await opened.close()
          }
        },
      )
    }
  }
})
