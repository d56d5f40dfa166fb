import { eq, sql } from 'drizzle-orm'
import type { Holdfast, Lease } from 'holdfast'
import { guard } from 'holdfast/postgres'
import { type Database, payments, tenants } from './db.ts'

interface Payment {
  readonly tenant: string
  readonly idempotencyKey: string
  readonly amount: number
}

/** Adds the amount to the tenant's balance once, however often the request is retried. */
export async function pay(holdfast: Holdfast, db: Database, payment: Payment) {
  const { tenant, idempotencyKey, amount } = payment
  if (!tenant || !idempotencyKey) throw new TypeError('A payment needs a tenant and a key.')
  // The key includes the tenant, so that one tenant never gets another's result.
  const key = `payment:${tenant}:${idempotencyKey}`

  // The transaction goes inside `once`, never around it.
  const credit = (lease: Lease) =>
    db.transaction(async (tx) => {
      await guard(lease, tx)
      // The work runs again if this process dies after the commit, but then inserts nothing.
      const { rowCount } = await tx.insert(payments).values({ key, amount }).onConflictDoNothing()
      if (rowCount) {
        const balance = sql`${tenants.balance} + ${amount}`
        const credited = await tx.update(tenants).set({ balance }).where(eq(tenants.id, tenant))
        if (!credited.rowCount) throw new Error(`The tenant ${tenant} does not exist.`)
      }
      const [stored] = await tx.select().from(payments).where(eq(payments.key, key))
      return stored
    })

  const options = { fingerprint: String(amount), maxHoldMs: 15_000, timeoutMs: 10_000 }
  return await holdfast.once(key, credit, options)
}
