// @module-tag ecosystem
import { once } from 'node:events'
import { connect, type Holdfast, type Lease } from 'holdfast'
import { postgres } from 'holdfast/postgres'
import { runTick } from 'holdfast/schedule'
import knex from 'knex'
import { Kysely, PostgresDialect } from 'kysely'
import pg from 'pg'
import { Sequelize } from 'sequelize'
import { describe, expect, it, onTestFinished } from 'vitest'
import { databases } from '../../engines/postgres/databases.ts'
import { until } from '../../support/until.ts'

const REMEDY = 'give Holdfast the URL'

describe('a full pool that the client hides', { tags: ['postgresql'] }, () => {
  const { database } = databases()

  it.concurrent.for([
    ['its own lease', /^The run was signaled to stop/],
    ['another lease', /^The lease on lock/],
  ] as const)(
    'is named in the history of a job that loses %s',
    async ([which, start], { expect: check, onTestFinished: onFinished }) => {
      const url = await database('hidden')
      const db = knex({ client: 'pg', connection: url(), pool: { min: 0, max: 1 } })
      onFinished(() => db.destroy())
      await using holdfast: Holdfast = await connect(db, { commandTimeoutMs: 500 })
      const starve = ({ signal }: Pick<Lease, 'signal'>): Promise<void> =>
        db.transaction(async () => {
          if (!signal.aborted) await once(signal, 'abort')
          signal.throwIfAborted()
        })
      const [short, long] = [{ ttlMs: 3000 }, { ttlMs: 60_000 }]
      const isOwn = which === 'its own lease'
      const options = { everyMs: 3_600_000, ...(isOwn ? short : long) }
      await runTick(holdfast, 'send-monthly-invoices', options, (context) =>
        isOwn ? starve(context) : holdfast.mutex('account:1234567890', short).run(starve),
      ).catch(() => undefined)
      const error = await until(async () => (await holdfast.jobs())[0]?.runs[0]?.error, {
        what: 'the failure to be recorded',
      })
      check(error).toMatch(start)
      check(error).toContain(REMEDY)
    },
  )

  it("is named if the client's own timeout comes first", async () => {
    const url = (await database('timeout'))()
    const viaKnex = knex({ client: 'pg', connection: url, pool: { min: 0, max: 1 } })
    const pool = new pg.Pool({ connectionString: url, max: 1 })
    const kysely = new Kysely({ dialect: new PostgresDialect({ pool }) })
    const sequelize = new Sequelize(url, { logging: false, pool: { max: 1 } })
    const held = [await viaKnex.transaction(), await sequelize.transaction()]
    const connection = await pool.connect()
    onTestFinished(async () => {
      connection.release()
      await Promise.all(held.map((transaction) => transaction.rollback()))
      await Promise.all([viaKnex.destroy(), pool.end(), sequelize.close()])
    })
    viaKnex.client.pool.acquireTimeoutMillis = 50
    Object.assign(Reflect.get(sequelize.connectionManager, 'pool'), { acquireTimeoutMillis: 50 })
    pool.options.connectionTimeoutMillis = 50
    for (const client of [viaKnex, kysely, sequelize]) {
      const engine = postgres(client, { commandTimeoutMs: 60_000 })
      await expect.soft(engine.inspect('a')).rejects.toThrow(REMEDY)
      await engine.close()
    }
  })
})
