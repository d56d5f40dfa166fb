// @module-tag postgresql
// @module-tag prisma8
import { defineContract, postgres18, postgresDriver } from '@prisma/orm-postgres/contract-builder'
import prisma from '@prisma/orm-postgres/runtime'
import serverless from '@prisma/orm-postgres/serverless'
import { connect, LeaseLostError } from 'holdfast'
import { guard } from 'holdfast/postgres'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type RunningPostgres, startPostgres } from '../../support/servers/postgres.ts'
import { expectRefused } from '../postgres/refusal.ts'

const contract = defineContract(
  { requiredCapabilities: [...postgres18, ...postgresDriver] },
  () => ({ models: {} }),
)

describe('Prisma 8', () => {
  let server: RunningPostgres
  beforeAll(async () => {
    server = await startPostgres()
  })
  afterAll(() => server[Symbol.asyncDispose]())

  it('keeps the next holder out until a guarded transaction ends', async () => {
    await using db = prisma({ url: server.url, contract })
    await using holdfast = await connect(server.url)
    const mutex = holdfast.mutex("O'Brien's $1 ${stock}?")
    const lease = await mutex.acquire()
    await db.transaction(async (transaction) => {
      await guard(lease, transaction)
      await lease.release()
      expect(await mutex.tryAcquire()).toBeNull()
    })
    await mutex.run(() => {}, { timeoutMs: 10_000 })
  })

  it('rejects a lost lease, and a client that is not a transaction', async () => {
    await using db = prisma({ url: server.url, contract })
    await using holdfast = await connect(server.url)
    await using other = await connect(server.url)
    const lease = await holdfast.mutex('lost').acquire()
    await expect(guard(lease, db as never)).rejects.toThrow(/Pass the object that db\.transaction/)
    await other.forceRelease('lost')
    const late = db.transaction((transaction) => guard(lease, transaction))
    await expect(late).rejects.toBeInstanceOf(LeaseLostError)
  })

  it('asks for the URL or the pool instead of the client, and works on that pool', async () => {
    const pool = new pg.Pool({ connectionString: server.url })
    const db = prisma({ pg: pool, contract })
    await expectRefused(db)
    await expectRefused(serverless({ contract }))
    await db.transaction(expectRefused)
    // @ts-expect-error
    await expect(connect(db)).rejects.toThrow(TypeError)

    const holdfast = await connect(pool)
    const stored = await holdfast.once('order', (lease) =>
      db.transaction(async (transaction) => {
        await guard(lease, transaction)
        return 'paid'
      }),
    )
    expect(stored).toBe('paid')
    await holdfast.close()
    await db.close()
    await pool.end()
  })
})
