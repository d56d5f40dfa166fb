/* Never runs. `npm run check:ecosystem` compiles it, and client-types.test.ts with other compilers. */
import type { PGlite } from '@electric-sql/pglite'
import { Pool as NeonPool, neon } from '@neondatabase/serverless'
import { drizzle as drizzleOnNeonHttp } from 'drizzle-orm/neon-http'
import { drizzle as drizzleOnNeonPool } from 'drizzle-orm/neon-serverless'
import { drizzle, type NodePgDatabase } from 'drizzle-orm/node-postgres'
import { pgTable, text } from 'drizzle-orm/pg-core'
import { drizzle as drizzleOnPGlite } from 'drizzle-orm/pglite'
import { drizzle as drizzleOnPostgresJs, type PostgresJsDatabase } from 'drizzle-orm/postgres-js'
import { connect, type Lease } from 'holdfast'
import { guard, onceIn, postgres } from 'holdfast/postgres'
import type { Knex } from 'knex'
import type { Kysely, Transaction as KyselyTransaction } from 'kysely'
import type { Client, Pool, PoolClient } from 'pg'
import type { Sql, TransactionSql } from 'postgres'
import type { Sequelize, Transaction as SequelizeTransaction } from 'sequelize'
import type { DataSource, EntityManager } from 'typeorm'

const schema = { stock: pgTable('stock', { item: text() }) }
type Schema = typeof schema
type Tables = { stock: { item: string } }
type DrizzleTransaction = Parameters<Parameters<NodePgDatabase<Schema>['transaction']>[0]>[0]

declare function value<T>(): T

function accepts(client: Parameters<typeof postgres>[0]): void {
  void connect(client)
  void connect(client, { ttlMs: 30_000 })
}

accepts(value<Pool>())
accepts(drizzle(value<Pool>(), { schema }))
accepts(drizzle('postgres://localhost/shop'))
accepts(value<NodePgDatabase<Schema>>())
accepts(value<DataSource>())
accepts(value<PGlite>())
accepts(drizzleOnPGlite(value<PGlite>()))
accepts(new NeonPool())
accepts(drizzleOnNeonPool(new NeonPool()))
accepts(neon(''))
accepts(neon('', { arrayMode: true, fullResults: true }))
accepts(drizzleOnNeonHttp(neon('')))

// @ts-expect-error
void connect(value<Knex>())
// @ts-expect-error
postgres(value<Knex>())
// @ts-expect-error
void connect(value<Kysely<Tables>>())
// @ts-expect-error
postgres(value<Kysely<Tables>>())
// @ts-expect-error
void connect(value<Sequelize>())
// @ts-expect-error
postgres(value<Sequelize>())
// @ts-expect-error
void connect(value<Sql>())
// @ts-expect-error
postgres(value<Sql>())
// @ts-expect-error
void connect(drizzleOnPostgresJs(value<Sql>()))
// @ts-expect-error
postgres(drizzleOnPostgresJs(value<Sql>()))
// @ts-expect-error
void connect(value<PostgresJsDatabase<Schema>>())
// @ts-expect-error
postgres(value<PostgresJsDatabase<Schema>>())
// @ts-expect-error
void connect(value<Client>())
// @ts-expect-error
postgres(value<Client>())
// @ts-expect-error
void connect({ query: async (_text: string) => [] })
// @ts-expect-error
postgres({ query: async (_text: string) => [] })

void guard(value<Lease>(), value<PoolClient>())
// @ts-expect-error
void connect(value<PoolClient>())
// @ts-expect-error
postgres(value<PoolClient>())

void guard(value<Lease>(), value<DrizzleTransaction>())
// @ts-expect-error
void connect(value<DrizzleTransaction>())
// @ts-expect-error
postgres(value<DrizzleTransaction>())

void guard(value<Lease>(), value<EntityManager>())
// @ts-expect-error
void connect(value<EntityManager>())
// @ts-expect-error
postgres(value<EntityManager>())

void guard(value<Lease>(), value<Knex.Transaction>())
// @ts-expect-error
void connect(value<Knex.Transaction>())
// @ts-expect-error
postgres(value<Knex.Transaction>())

void guard(value<Lease>(), value<KyselyTransaction<Tables>>())
// @ts-expect-error
void connect(value<KyselyTransaction<Tables>>())
// @ts-expect-error
postgres(value<KyselyTransaction<Tables>>())

void guard(value<Lease>(), value<SequelizeTransaction>())
// @ts-expect-error
void connect(value<SequelizeTransaction>())
// @ts-expect-error
postgres(value<SequelizeTransaction>())

void guard(value<Lease>(), value<TransactionSql>())
// @ts-expect-error
void connect(value<TransactionSql>())
// @ts-expect-error
postgres(value<TransactionSql>())

// The work's argument has the type of the transaction.
void onceIn(value<PoolClient>(), '', (one) => one.escapeLiteral(''))
void onceIn(value<DrizzleTransaction>(), '', (one) => one.query.stock.findMany())
void onceIn(value<EntityManager>(), '', (one) => one.count('stock'))
void onceIn(value<Knex.Transaction>(), '', (one) => one.isCompleted())
void onceIn(value<KyselyTransaction<Tables>>(), '', (one) => one.selectFrom('stock').execute())
void onceIn(value<SequelizeTransaction>(), '', (one) => one.afterCommit(() => {}))
void onceIn(value<TransactionSql>(), '', (one) => one.savepoint(() => 1))
// @ts-expect-error
void onceIn(value<PoolClient>(), '', (one: EntityManager) => one.count('stock'))
