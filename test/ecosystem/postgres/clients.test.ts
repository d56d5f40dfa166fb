// @module-tag ecosystem
import { inspect } from 'node:util'
import { sql as text } from 'drizzle-orm'
import { drizzle } from 'drizzle-orm/node-postgres'
import { drizzle as drizzleOnPostgresJs } from 'drizzle-orm/postgres-js'
import { connect, LeaseLostError } from 'holdfast'
import { guard, type PostgresClient, type PostgresEngineClient } from 'holdfast/postgres'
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
import { ReadSplittingClient } from './read-splitting.ts'
import { expectRefused } from './refusal.ts'

/** A client, created the way its users would. */
interface Opened {
  readonly client: PostgresClient
  /** Runs `work` in a transaction. `write` executes a statement in it. */
  transaction(
    work: (transaction: PostgresClient, write: (text: string) => Promise<unknown>) => Promise<void>,
  ): Promise<unknown>
  close(): Promise<unknown>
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
  async 'Drizzle on postgres.js'(url) {
    const client = drizzleOnPostgresJs(postgresJs(url, { prepare: false }))
    return {
      client,
      transaction: (work) =>
        client.transaction((one) => work(one, async (query) => await one.execute(text.raw(query)))),
      close: () => client.$client.end(),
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
    // This plugin rewrites the replies that `guard` reads.
    const plugins = [new ParseJSONResultsPlugin()]
    const client = new Kysely({ dialect: new PostgresDialect({ pool }), plugins })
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

/** With these libraries, Holdfast connects by URL. */
const REFUSED = ['postgres.js', 'Drizzle on postgres.js', 'Knex', 'Kysely', 'Sequelize']

describe("PostgreSQL with the application's client", {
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

  for (const [name, open] of Object.entries(libraries)) {
    const isRefused = REFUSED.includes(name)
    const connectBeside = ({ client }: Opened, url: string) =>
      connect(isRefused ? url : (client as PostgresEngineClient))

    it(`refuses ${isRefused ? 'the client and its' : 'a'} transaction: ${name}`, async () => {
      const opened = await open(server.url)
      if (isRefused) await expectRefused(opened.client)
      // A rollback by the application would undo the locks.
      await opened.transaction(expectRefused)
      await opened.close()
    })

    if (!isRefused) {
      it(`keeps a result out of the error of a failed write: ${name}`, async () => {
        const opened = await open(server.url)
        const holdfast = await connectBeside(opened, server.url)
        const alter = (action: string) =>
          opened.transaction(
            async (_, write) => void (await write(`ALTER TABLE holdfast.record ${action}`)),
          )
        const work = () =>
          alter('ADD CONSTRAINT refuse CHECK (false) NOT VALID').then(() => 'secret')
        const error = await holdfast
          .once(`refused ${name}`, work)
          .catch((thrown: unknown) => thrown)
        await holdfast.close()
        await alter('DROP CONSTRAINT refuse')
        await opened.close()
        expect(String(error)).toMatch(/^ResultError.*check constraint/)
        expect(inspect(error, { depth: 10 })).not.toContain('secret')
        expect(server.log()).not.toContain('secret')
      })
    }

    // PGlite is a database inside the process.
    for (const way of name === 'PGlite' ? ['within'] : ['directly', 'behind PgBouncer']) {
      const tier = fullIf(way === 'behind PgBouncer' && name !== 'pg')
      it(
        `${isRefused ? '' : 'supports every kind of lock and '}guards a transaction: ${name}, ${way}`,
        tier,
        async () => {
          const url = way === 'directly' ? server.url : pooler.url
          const opened = await open(url)
          const [a, b] = [await connectBeside(opened, url), await connectBeside(opened, url)]
          try {
            if (!isRefused) {
              await expectSharedReads(a.engine)
              for (const [kind, exercise] of exercises)
                await exercise(a, b, `${name} ${way} ${kind}`)
            }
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
