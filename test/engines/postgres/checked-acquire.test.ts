// @module-tag postgresql
import { connectPostgres } from 'holdfast/postgres'
import { expect, it, onTestFinished } from 'vitest'
import { encodeRelease, joinFields } from '../../../src/engines/postgres/protocol.ts'
import { queueEntry } from '../../../src/testing/contract/steps.ts'
import { until } from '../../support/until.ts'
import { databases, openClient } from './databases.ts'
import { sql } from './recovery/helpers.ts'

const cluster = databases()

async function open(url: string) {
  const engine = await connectPostgres(url, { commandTimeoutMs: 30_000 })
  onTestFinished(() => engine.close())
  return engine
}

it.each(['read committed', 'repeatable read', 'serializable'])(
  'does not deny a result that is committed while the claim waits for its row, at %s',
  async (level) => {
    const url = await cluster.database('checked')
    const { databaseName } = url
    await sql(
      url(),
      `ALTER DATABASE ${databaseName} SET default_transaction_isolation = '${level}'`,
    )
    const engine = await open(url())
    const [holder, next] = [queueEntry('key'), queueEntry('key')]
    expect(await engine.acquire({ ...holder, wait: true })).toMatchObject({ state: 'held' })
    const client = await openClient(url())
    await client.query('BEGIN ISOLATION LEVEL READ COMMITTED')
    const record = joinFields(['result', 'key', holder.identity, 1, 60_000, '{}'])
    await client.query('SELECT holdfast.write_record_1($1)', [record])
    await client.query('SELECT holdfast.release_1($1)', [encodeRelease(holder, false)])

    const claiming = engine.acquire({ ...next, wait: true, checksResult: true })
    const blocked = `SELECT 1 FROM pg_stat_activity
      WHERE datname = '${databaseName}' AND wait_event_type = 'Lock'`
    await until(async () => (await cluster.owner.query(blocked)).rows.length > 0, {
      what: 'the claim to wait',
    })
    await client.query('COMMIT')
    expect(await claiming).toMatchObject({ state: 'held' })
    expect(await claiming).not.toHaveProperty('hasNoResult')
  },
)

it('finds the result of a name that contains the separator', async () => {
  const engine = await open((await cluster.database('escaped'))())
  const claim = { ...queueEntry('a\u0001;\0b'), wait: true, checksResult: true }
  expect(await engine.acquire(claim)).toMatchObject({ state: 'held', hasNoResult: true })
  await engine.records?.write(claim, { kind: 'result', value: '{}', keepMs: 60_000, sequence: 1 })
  expect(await engine.acquire(claim)).not.toHaveProperty('hasNoResult')
})
