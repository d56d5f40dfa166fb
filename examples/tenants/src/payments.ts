import { eq, sql } from 'drizzle-orm'
import { onceIn } from 'holdfast/postgres'
import { type Database, tenants } from './db.ts'

interface Payment {
  readonly tenant: string
  readonly idempotencyKey: string
  readonly amount: number
}

/** Adds the amount to the tenant's balance once, however often the request is retried. */
export async function pay(db: Database, { tenant, idempotencyKey, amount }: Payment) {
  if (!tenant || !idempotencyKey) throw new TypeError('A payment needs a tenant and a key.')
  // The key includes the tenant, so that one tenant never gets another's result.
  const key = `payment:${tenant}:${idempotencyKey}`

  return await db.transaction((tx) => {
    async function credit() {
      const [credited] = await tx
        .update(tenants)
        .set({ balance: sql`${tenants.balance} + ${amount}` })
        .where(eq(tenants.id, tenant))
        .returning()
      if (!credited) throw new Error(`The tenant ${tenant} does not exist.`)
      return { amount, balance: credited.balance }
    }
    return onceIn(tx, key, credit, { fingerprint: String(amount) })
  })
}
