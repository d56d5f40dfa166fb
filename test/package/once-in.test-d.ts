import type { Holdfast } from 'holdfast'
import * as mysql from 'holdfast/mysql'
import * as postgres from 'holdfast/postgres'
import type { PoolConnection } from 'mysql2/promise'
import type { PoolClient } from 'pg'
import { expectTypeOf, it } from 'vitest'

declare const holdfast: Holdfast
declare const client: PoolClient
declare const connection: PoolConnection
declare const work: () => Promise<{ id: bigint; at: Date; reply: Response; tags: string[] }>

it("types the work's argument as the transaction", () => {
  void postgres.onceIn(client, 'a', (tx) => void expectTypeOf(tx).toEqualTypeOf<PoolClient>())
  void mysql.onceIn(connection, 'a', (tx) => void expectTypeOf(tx).toEqualTypeOf<PoolConnection>())
})

it('has the result type of once', async () => {
  const result = holdfast.once('a', work)
  expectTypeOf(postgres.onceIn(client, 'a', work)).toEqualTypeOf(result)
  expectTypeOf(mysql.onceIn(connection, 'a', work)).toEqualTypeOf(result)
  const { id, at } = await postgres.onceIn(client, 'a', work)
  expectTypeOf({ id, at }).toEqualTypeOf<{ id: bigint; at: string }>()
})

it('has no namespace, and no options of a lease', () => {
  // @ts-expect-error The namespace belongs in the key.
  void postgres.onceIn(client, 'a', work, { namespace: 'shop' })
  // @ts-expect-error There is no lease.
  void mysql.onceIn(connection, 'a', work, { ttlMs: 1000 })
})

it('types the other calls', () => {
  expectTypeOf(postgres.forgetResultIn(client, 'a')).toEqualTypeOf<Promise<boolean>>()
  expectTypeOf(mysql.forgetResultIn(connection, 'a')).toEqualTypeOf<Promise<boolean>>()
  expectTypeOf(postgres.pruneResultsIn(client)).toEqualTypeOf<Promise<number>>()
  expectTypeOf(mysql.pruneResultsIn(connection)).toEqualTypeOf<Promise<number>>()
})
