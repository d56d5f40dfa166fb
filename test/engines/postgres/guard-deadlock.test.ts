// @module-tag full
// @module-tag postgresql
import { connect } from 'holdfast'
import { guard } from 'holdfast/postgres'
import pg from 'pg'
import { expect, it, onTestFinished } from 'vitest'
import { warningsOf } from '../../support/jobs/jobs.ts'
import { until } from '../../support/until.ts'
import { databases } from './databases.ts'

const cluster = databases()

it('warns if a transaction waits for a lock that it guards', { timeout: 240_000 }, async () => {
  const warnings: string[] = []
  await using holdfast = warningsOf(await connect(cluster.server.url, { ttlMs: 60_000 }), warnings)
  const transaction = new pg.Client(cluster.server.url)
  await transaction.connect()
  onTestFinished(() => transaction.end())
  const mutex = holdfast.mutex('stock')
  await transaction.query('BEGIN')
  await mutex.run((lease) => guard(lease, transaction))
  const again = mutex.run(() => 'granted')

  await until(() => warnings.length > 0, { what: 'a warning', timeoutMs: 180_000 })
  expect(warnings).toEqual([expect.stringMatching(/^long-wait: .*"stock".*guarded transaction/)])
  expect(JSON.stringify((await holdfast.status()).problems)).toContain('itself waiting for a lock')
  await transaction.query('ROLLBACK')
  expect(await again).toBe('granted')
})
