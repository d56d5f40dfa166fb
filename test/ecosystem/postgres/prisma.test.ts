// @module-tag ecosystem
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { createHoldfast, LeaseLostError } from 'holdfast'
import { guard, type PostgresClient, postgres } from 'holdfast/postgres'
import { expect, it } from 'vitest'
import { expectSharedReads } from '../../engines/postgres/job-records.ts'
import { expectTransactionUntouched } from '../../engines/postgres/open-transaction.ts'
import { exercises } from '../../support/clients/matrix.ts'
import { generatePrisma } from '../../support/package/ecosystem.ts'
import { startPostgres } from '../../support/servers/postgres.ts'

const files = {
  'package.json': '{ "private": true }',
  'prisma.config.ts': `import { defineConfig } from 'prisma/config'
export default defineConfig({ schema: 'schema.prisma' })`,
  'schema.prisma': `generator client {
  provider = "prisma-client-js"
  output   = "./generated"
}
datasource db {
  provider = "postgresql"
}
model Stock {
  item   String @id
  number Int
}`,
}

interface Prisma {
  $queryRawUnsafe(text: string): Promise<unknown>
  $transaction(work: (transaction: Prisma) => Promise<unknown>): Promise<unknown>
  $disconnect(): Promise<void>
}

/** Generates a client, and creates it with these pool options. */
async function openPrisma(options: object): Promise<Prisma> {
  const folder = await generatePrisma(files)
  const load = createRequire(join(folder, 'any.js'))
  const { PrismaClient } = load('./generated') as { PrismaClient: new (o: object) => Prisma }
  const { PrismaPg } = load('@prisma/adapter-pg') as { PrismaPg: new (o: object) => object }
  return new PrismaClient({ adapter: new PrismaPg(options) })
}

it('leaves an open transaction untouched: Prisma', { tags: ['postgresql', 'full'] }, async () => {
  await using server = await startPostgres()
  const prisma = await openPrisma({ connectionString: server.url, max: 1 })
  await expectTransactionUntouched(prisma as PostgresClient)
  await prisma.$disconnect()
})

it('supports every kind of lock and guards a transaction: Prisma', {
  tags: ['postgresql'],
}, async () => {
  await using server = await startPostgres()
  const prisma = await openPrisma({ connectionString: server.url })
  const client = prisma as PostgresClient
  const holdfasts = [1, 2].map(() => createHoldfast({ engine: postgres(client) }))
  const [a, b] = holdfasts
  if (a === undefined || b === undefined) return
  await expectSharedReads(a.engine)
  for (const [kind, exercise] of exercises) await exercise(a, b, kind)
  const within = prisma.$transaction(async (one) => postgres(one as PostgresClient))
  await expect(within).rejects.toThrow('single connection or a transaction')
  const mutex = a.mutex('stock')
  const lease = await mutex.acquire()
  await prisma.$transaction(async (transaction) => {
    await guard(lease, transaction as PostgresClient)
    await lease.release()
    expect(await mutex.tryAcquire()).toBeNull()
  })
  const next = await mutex.acquire({ timeoutMs: 5000 })
  await b.forceRelease(mutex.name)
  const late = prisma.$transaction((transaction) => guard(next, transaction as PostgresClient))
  await expect(late).rejects.toBeInstanceOf(LeaseLostError)
  await expect(guard(await mutex.acquire(), client)).rejects.toThrow(/must be a transaction/)
  for (const holdfast of holdfasts) await holdfast.close()
  await prisma.$disconnect()
})
