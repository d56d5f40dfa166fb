// @module-tag ecosystem
import { setTimeout } from 'node:timers/promises'
import { runInThisContext } from 'node:vm'
import { connect, type Holdfast } from 'holdfast'
import { guard } from 'holdfast/postgres'
import createKnex, { type Knex } from 'knex'
import { describe, expect, it, onTestFinished } from 'vitest'
import { databases } from '../../engines/postgres/databases.ts'
import { codeOf } from '../../support/docs/blocks.mjs'
import { until } from '../../support/until.ts'

const body = codeOf('readmeGuard').replaceAll(/^import .*/gm, '')
const lead = runInThisContext(`({ holdfast, knex, guard, postPendingEntries, sleep }) => {${body}}`)

describe("the README's leader, if it loses its lease", { tags: ['postgresql'] }, () => {
  const { database } = databases()

  it.each([
    ['posts an entry once', guard, 10],
    ['would post it twice without guard', () => {}, 20],
  ])('%s', async (_, guard, balance) => {
    const url = (await database('ledger'))()
    const knex = createKnex({ client: 'pg', connection: url })
    onTestFinished(() => knex.destroy())
    await knex.raw('CREATE TABLE ledger AS SELECT 0 AS balance, 10 AS pending')
    await using first = await connect(url)
    await using second = await connect(url)

    const slowStep = Promise.withResolvers<void>()
    onTestFinished(() => slowStep.resolve())
    let reads = 0
    async function postPendingEntries(tx: Knex.Transaction) {
      const { pending } = await tx('ledger').first()
      reads++
      await slowStep.promise
      await tx.raw('UPDATE ledger SET balance = balance + ?, pending = 0', [pending])
    }
    const committed = new Set<Holdfast>()
    function start(holdfast: Holdfast) {
      const sleep = () => (committed.add(holdfast), setTimeout(20))
      lead({ holdfast, knex, guard, postPendingEntries, sleep })
    }

    start(first)
    await until(() => reads === 1, { what: 'the first transaction' })
    await second.forceRelease('ledger')
    start(second)
    await until(async () => reads === 2 || (await second.inspect('ledger'))?.waiters.length, {
      what: 'the second replica to lead or wait',
    })
    slowStep.resolve()
    await until(() => committed.size === 2, { what: 'a commit of each leader', timeoutMs: 60_000 })
    expect(await knex('ledger').first()).toEqual({ balance, pending: 0 })
  })
})
