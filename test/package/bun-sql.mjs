// Run by bun-sql.test.ts with `bun test`, which provides its own implementation of vitest's API.
import { connect } from 'holdfast'
import { guard } from 'holdfast/postgres'
import { expect, it } from 'vitest'

const { SQL } = globalThis.Bun
const url = process.env.DATABASE_URL

it('is refused by connect(), which shows the URL form', async () => {
  const error = await connect(new SQL({ url })).catch((reason) => reason)
  expect(error).toBeInstanceOf(TypeError)
  expect(error.message).toContain("connect('postgres://")
})

it('guards a transaction, and recognizes the errors of the server', async () => {
  const sql = new SQL({ url })
  const holdfast = await connect(url, { commandTimeoutMs: 30_000, ttlMs: 60_000 })
  const operator = await connect(url, { commandTimeoutMs: 30_000 })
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
