// @module-tag postgresql
// @module-tag mysql
// @module-tag mariadb
// @module-tag posix
/**
 * `once` in real processes, under overlapping faults. Every stored result must have its complete
 * effect in the database, and a guarded transaction with a unique column must charge exactly once.
 */
import { connect } from 'holdfast'
import { describe, expect, it } from 'vitest'
import { randomFrom, seed } from '../../support/random.ts'
import { type Database, openMysql, openPostgres } from './database.ts'
import { FAULTS, planRound, STEPS } from './plan.ts'
import { Run } from './run.ts'
import { Service } from './service.ts'

const ROUNDS = Number(process.env['HOLDFAST_RESULT_ROUNDS'] ?? 3)

/** A slow machine must not look like an outage. */
const TIMEOUTS = 'requestTimeoutMs=60000&commandTimeoutMs=30000&connectTimeoutMs=60000'

/** What every run must have observed. Each is forced by the plan, on any machine. */
const REQUIRED = [
  ...FAULTS,
  ...STEPS,
  'early stop of a batch',
  'early stop of a cancellable batch',
  'late return in a transaction',
  'results stored in the background',
  'retries',
]

async function check(open: () => Promise<Database>): Promise<void> {
  const random = randomFrom(seed(import.meta.url))
  await using database = await open()
  await database.query('CREATE TABLE payments (id varchar(40) PRIMARY KEY)')
  await database.query('CREATE TABLE accounts (id varchar(40) PRIMARY KEY, debits int)')
  const url = `${database.url}?${TIMEOUTS}`
  await using operator = await connect(url)
  await using service = new Service(url)

  const run = new Run(database, service, operator)
  for (let round = 0; round < ROUNDS; round++) await run.round(planRound(round, random))
  const wrongCharges = await run.wrongCharges()
  const { refusedKeys, repeats } = await service.report()
  console.log(JSON.stringify({ ...run.counts, repeats, falseResults: run.falseResults.size }))

  expect([...run.falseResults.values()]).toEqual([])
  expect(wrongCharges).toEqual([])
  expect(Object.keys(run.counts)).toEqual(expect.arrayContaining(REQUIRED))
  expect(repeats, 'work that ran again after its commit').toBeGreaterThan(0)

  // Work that returns in time, inside the caller's transaction, is refused, and no other work is.
  expect(refusedKeys.filter((key) => !run.mayReturnBeforeCommit(key))).toEqual([])
  const enclosed = { key: 'enclosed', receipt: 'paid', shape: 'enclosed payment' }
  const limits = { ttlMs: 600_000 }
  const outcome = await service.pay(await service.worker('killed'), { ...enclosed, limits })
  expect(outcome).toEqual({ error: expect.stringContaining('transaction was still open') })
  expect(await operator.inspectResult('enclosed')).toBeNull()
}

describe('once stores only true results, and charges once', {
  timeout: 600_000 + ROUNDS * 30_000,
}, () => {
  it('on PostgreSQL', () => check(openPostgres))
  it('on MySQL', { tags: ['full'] }, () => check(() => openMysql('mysql')))
  it('on MariaDB', { tags: ['full'] }, () => check(() => openMysql('mariadb')))
})
