import { sql } from 'drizzle-orm'
import { drizzle } from 'drizzle-orm/node-postgres'
import { integer, pgTable, primaryKey, text, timestamp } from 'drizzle-orm/pg-core'
import type { Holdfast } from 'holdfast'
import { onceInSchema } from 'holdfast/postgres'
import pg from 'pg'

export const tenants = pgTable('tenants', {
  id: text().primaryKey(),
  /** `null` switches the tenant's report off. */
  cron: text(),
  timezone: text(),
  balance: integer().notNull().default(0),
})

export const reports = pgTable(
  'reports',
  {
    tenant: text().notNull(),
    tick: timestamp({ withTimezone: true }).notNull(),
    balance: integer().notNull(),
  },
  ({ tenant, tick }) => [primaryKey({ columns: [tenant, tick] })],
)

export type Database = Awaited<ReturnType<typeof openDatabase>>

export async function openDatabase(holdfast: Holdfast, url: string) {
  const timeouts = { connectionTimeoutMillis: 10_000, statement_timeout: 10_000 }
  const pool = new pg.Pool({ connectionString: url, ...timeouts })
  // Without these listeners, a restart of the server would crash this process.
  pool.on('error', console.error).on('connect', (client) => client.on('error', console.error))
  const db = drizzle(pool)

  // Replicas start together. Run your own migrations under this mutex instead.
  await holdfast.mutex('migrations').run(() =>
    db.execute(sql`
      CREATE TABLE IF NOT EXISTS tenants (
        id text PRIMARY KEY, cron text, timezone text, balance integer NOT NULL DEFAULT 0);
      CREATE TABLE IF NOT EXISTS reports (
        tenant text, tick timestamptz, balance integer NOT NULL, PRIMARY KEY (tenant, tick));
      ${sql.raw(onceInSchema())}`),
  )
  return db
}
