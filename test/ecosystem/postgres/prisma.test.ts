// @module-tag ecosystem
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { connect, LeaseLostError } from 'holdfast'
import { guard } from 'holdfast/postgres'
import pg from 'pg'
import { expect, it } from 'vitest'
import { startPostgres } from '../../support/servers/postgres.ts'
import { prismaProject } from './prisma.ts'
import { expectRefused } from './refusal.ts'

interface Prisma {
  $queryRawUnsafe(text: string): Promise<unknown>
  $transaction(work: (transaction: Prisma) => Promise<unknown>): Promise<unknown>
  $disconnect(): Promise<void>
}

async function openPrisma(pool: pg.Pool): Promise<Prisma> {
  const load = createRequire(join(await prismaProject(), 'any.js'))
  const { PrismaClient } = load('./generated') as { PrismaClient: new (o: object) => Prisma }
  const { PrismaPg } = load('@prisma/adapter-pg') as { PrismaPg: new (o: object) => object }
  return new PrismaClient({ adapter: new PrismaPg(pool) })
}

it.each(['URL', 'pool'])(
  'refuses Prisma 7 as a client, and guards its transactions through the %s',
  { tags: ['postgresql'] },
  async (way) => {
    await using server = await startPostgres()
    const pool = new pg.Pool({ connectionString: server.url })
    const prisma = await openPrisma(pool)
    await expectRefused(prisma)
    await prisma.$transaction(expectRefused)

    const holdfast = await connect(way === 'URL' ? server.url : pool)
    await using operator = await connect(server.url)
    const mutex = holdfast.mutex('stock')
    const lease = await mutex.acquire()
    await prisma.$transaction(async (transaction) => {
      await guard(lease, transaction)
      await lease.release()
      expect(await mutex.tryAcquire()).toBeNull()
    })
    const next = await mutex.acquire({ timeoutMs: 5000 })
    await operator.forceRelease(mutex.name)
    const late = prisma.$transaction((transaction) => guard(next, transaction))
    await expect(late).rejects.toBeInstanceOf(LeaseLostError)
    await expect(guard(await mutex.acquire(), prisma)).rejects.toThrow(/must be a transaction/)
    await holdfast.close()
    await prisma.$disconnect()
    await pool.end()
  },
)
