// @module-tag ecosystem
// @module-tag postgresql
// @module-tag mysql
/** The recipes for `onceIn`, on both databases. service/payment.test.ts kills the payment. */
import { randomUUID } from 'node:crypto'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { runInThisContext } from 'node:vm'
import { connect } from 'holdfast'
import * as mysql from 'holdfast/mysql'
import * as postgres from 'holdfast/postgres'
import { afterAll, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest'
import { codeOf } from '../support/docs/blocks.mjs'
import { excerpt, sectionAt } from '../support/docs/prose.ts'
import { ecosystemModules } from '../support/package/ecosystem.ts'
import { startMysql } from '../support/servers/mysql.ts'
import { startPostgres } from '../support/servers/postgres.ts'
import { until } from '../support/until.ts'
import { importRecipe } from './recipe.ts'

const knex = createRequire(join(ecosystemModules, 'any.js'))('knex')

describe.each([
  { name: 'postgres', client: 'pg', entry: postgres, start: startPostgres },
  { name: 'mysql', client: 'mysql2', entry: mysql, start: startMysql },
])('on $name', ({ name, client, entry, start }) => {
  const edits = { 'holdfast/postgres': `holdfast/${name}` }
  let server: AsyncDisposable & { readonly url: string }
  let db: ReturnType<typeof knex>
  const balance = async () => (await db('accounts').first()).balance
  const open = () => connect('memory:', { namespace: randomUUID() })

  beforeAll(async () => {
    server = await start()
    db = knex({ client, connection: server.url })
    await db.raw(entry.onceInSchema())
    await db.raw("CREATE TABLE accounts AS SELECT 'ann' AS id, 100 AS balance")
  })
  beforeEach(async () => void (await db('accounts').update({ balance: 100 })))
  afterAll(async () => {
    await db.destroy()
    await server[Symbol.asyncDispose]()
  })

  it('charges concurrent duplicates once', async () => {
    const { pay } = await importRecipe('chargeOnceIn', edits)
    const receipts = await Promise.all([1, 2, 3].map(() => pay(db, 'ann', '1', 30)))
    expect([receipts, await balance()]).toEqual([Array(3).fill({ paid: 30 }), 70])
  })

  it("credits each of the README's events once, and refuses one without an ID", async () => {
    const body = codeOf('readmeOnceIn').replace(/^import .*/, '')
    const handle = runInThisContext(`async ({ knex, onceIn, creditAccount }, event) => {${body}}`)
    const creditAccount = (tx: typeof db, { amount }: { amount: number }) =>
      tx('accounts').increment('balance', amount)
    const deliver = (event: object) =>
      handle({ knex: db, onceIn: entry.onceIn, creditAccount }, event)

    await Promise.all([1, 2, 1, 2, 1].map((id) => deliver({ id, amount: 10 * id })))
    await expect(deliver({ amount: 5 })).rejects.toThrow('no ID')
    expect(await balance()).toBe(130)
  })

  it('charges once per tick, although the reply to a commit is lost', async () => {
    const { chargeDaily } = await importRecipe('jobOnceIn', {
      ...edits,
      '0 3 * * *': '0 0 0 1 1 * 2099',
      'retryDelayMs: 60_000': 'retryDelayMs: 10, onError() {}',
    })
    await using holdfast = await open()
    const transaction = vi.fn((work: unknown) => db.transaction(work))
    transaction.mockImplementationOnce(async (work) => {
      await db.transaction(work)
      throw new Error('Connection lost.')
    })
    chargeDaily(holdfast, { transaction })
    await until(() => holdfast.job('fee'), { what: 'the job' })
    for (const runs of [1, 2]) {
      await holdfast.runJob('fee')
      const succeeded = async () =>
        (await holdfast.job('fee'))?.runs.filter(({ outcome }) => outcome === 'succeeded').length
      await until(async () => (await succeeded()) === runs, { what: 'the run' })
      expect([transaction.mock.calls.length, await balance()]).toEqual([runs + 1, 100 - runs])
    }
  })

  it('repeats no payment during the move from once', async () => {
    await using holdfast = await open()
    const section = sectionAt('docs/guides/idempotent-requests.md#move-from-once')
    const call = excerpt(section, /`(holdfast\.once\(.*?)`/)
    const wrapped = runInThisContext(`({ holdfast, db, onceIn, work }, key) => ${call}`)
    const work = (tx: typeof db) => tx('accounts').decrement('balance', 1)
    const onceIn = entry.onceIn as typeof mysql.onceIn
    const before = (key: string) => holdfast.once(key, () => db.transaction(work))
    const during = (key: string) => wrapped({ holdfast, db, onceIn, work }, key)
    const after = (key: string) => db.transaction((tx: never) => onceIn(tx, key, work))

    const orders = [
      [before, during],
      [during, before],
      [during, after],
      [after, during],
    ]
    for (const [index, order] of orders.entries()) {
      for (const pay of order) await pay(`move:${index}`)
      expect(await balance()).toBe(99 - index)
    }
  })
})
