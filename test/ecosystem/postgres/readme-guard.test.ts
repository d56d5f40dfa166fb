// @module-tag ecosystem
import { runInThisContext } from 'node:vm'
import { connect, type Holdfast } from 'holdfast'
import { guard } from 'holdfast/postgres'
import createKnex, { type Knex } from 'knex'
import { describe, expect, it, onTestFinished } from 'vitest'
import { databases } from '../../engines/postgres/databases.ts'
import { codeOf } from '../../support/docs/blocks.mjs'
import { until } from '../../support/until.ts'

const body = codeOf('readmeGuard').replaceAll(/^import .*/gm, '')
const migrate = runInThisContext(
  `async ({ holdfast, knex, guard, applyPendingMigrations }) => {${body}}`,
)

describe("the README's migration, if a replica loses its lease", { tags: ['postgresql'] }, () => {
  const { database } = databases()

  it.each([
    ['is applied once', guard, 1000],
    ['would be applied twice without guard', () => {}, 100_000],
  ])('%s', async (_, guard, price) => {
    const url = (await database('migration'))()
    const knex = createKnex({ client: 'pg', connection: url })
    onTestFinished(() => knex.destroy())
    await knex.raw('CREATE TABLE shop AS SELECT 10 AS price, false AS migrated')
    await using first = await connect(url)
    await using second = await connect(url)

    const slowStep = Promise.withResolvers<void>()
    onTestFinished(() => slowStep.resolve())
    let checks = 0
    async function applyPendingMigrations(transaction: Knex.Transaction) {
      const { migrated } = await transaction('shop').first()
      checks++
      await slowStep.promise
      if (!migrated) await transaction.raw('UPDATE shop SET price = price * 100, migrated = true')
    }
    const start = (holdfast: Holdfast) => migrate({ holdfast, knex, guard, applyPendingMigrations })

    // Its outcome depends on whether it learns of the loss before it commits.
    const interrupted = Promise.allSettled([start(first)])
    await until(() => checks === 1, { what: 'the first migration' })
    await second.forceRelease('migration')
    const next = start(second)
    await until(async () => checks === 2 || (await second.inspect('migration'))?.waiters.length, {
      what: 'the second replica to start or wait',
    })
    slowStep.resolve()
    await Promise.all([interrupted, next])
    expect(await knex('shop').first()).toEqual({ price, migrated: true })
  })
})
