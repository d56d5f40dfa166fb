// Run by bun-sql.test.ts with `bun test`, which provides its own implementation of vitest's API.
import { connect } from 'holdfast'
import { guard } from 'holdfast/postgres'
import { expect, it } from 'vitest'
import { expectTransactionUntouched } from '../engines/postgres/open-transaction.ts'

const { SQL } = globalThis.Bun
const url = process.env.DATABASE_URL

it('leaves an open transaction untouched', async () => {
  await expectTransactionUntouched(new SQL({ url, max: 1 }))
})

it('does not write in a transaction that has not written yet', async () => {
  const sql = new SQL({ url, max: 1 })
  const holdfast = await connect(sql, { commandTimeoutMs: 30_000, requestTimeoutMs: 1 })
  await sql.unsafe('BEGIN')
  await expect(holdfast.mutex('job').acquire()).rejects.toThrow(/open transaction/)
  const [row] = await sql`SELECT txid_current_if_assigned() AS id`
  expect(row.id).toBeNull()
  await sql.unsafe('ROLLBACK')
  await holdfast.close()
})

it('guards a transaction, and recognizes the errors of the server', async () => {
  const sql = new SQL({ url })
  const holdfast = await connect(sql, { commandTimeoutMs: 30_000, ttlMs: 60_000 })
  const operator = await connect(sql, { commandTimeoutMs: 30_000 })
  const mutex = holdfast.mutex('guarded')
  const lease = await mutex.acquire({ renew: false })
  await sql.begin(async (transaction) => {
    await guard(lease, transaction)
    await operator.forceRelease('guarded')
    expect(await mutex.tryAcquire()).toBeNull()
  })
  const late = await sql.begin((transaction) => guard(lease, transaction)).catch((error) => error)
  expect(late).toMatchObject({ name: 'LeaseLostError' })

  await sql.unsafe('SET client_min_messages = warning; DROP SCHEMA holdfast CASCADE')
  expect(await holdfast.once('job', () => 'ran')).toBe('ran')
  await Promise.all([holdfast.close(), operator.close()])
})
