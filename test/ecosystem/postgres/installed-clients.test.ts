// @module-tag full
// @module-tag older-drivers
import { connect, LeaseLostError } from 'holdfast'
import { guard, type PostgresClient, type PostgresEngineClient } from 'holdfast/postgres'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { expectSharedReads } from '../../engines/postgres/job-records.ts'
import { exercises } from '../../support/clients/matrix.ts'
import { olderDriver } from '../../support/package/ecosystem.ts'
import { type RunningPostgres, startPostgres } from '../../support/servers/postgres.ts'
import { expectRefused } from './refusal.ts'

type Work = (transaction: PostgresClient) => Promise<void>

interface Opened {
  readonly client: PostgresClient
  /** Whether Holdfast has to connect by URL. */
  readonly isRefused?: true
  /** Whether `guard` refuses its transactions. */
  readonly isUnguarded?: true
  readonly transaction: (work: Work) => Promise<unknown>
  readonly close: () => Promise<unknown>
}

describe('PostgreSQL through older and separately installed clients', {
  tags: ['postgresql'],
}, () => {
  let server: RunningPostgres
  beforeAll(async () => {
    server = await startPostgres()
  })
  afterAll(async () => {
    await server[Symbol.asyncDispose]()
  })

  const libraries: Record<string, () => Opened | Promise<Opened>> = {
    'postgres.js 3'() {
      const client = olderDriver('postgres')(server.url)
      return {
        client,
        isRefused: true,
        isUnguarded: true,
        transaction: (work) => client.begin(work),
        close: () => client.end(),
      }
    },
    'Knex 2'() {
      const client = olderDriver('knex')({ client: 'pg', connection: server.url })
      return {
        client,
        isRefused: true,
        transaction: (work) => client.transaction(work),
        close: () => client.destroy(),
      }
    },
    'pg-promise 12'() {
      const library = olderDriver('pg-promise')()
      const client = library(server.url)
      return {
        client,
        transaction: (work) => client.tx(work),
        close: async () => library.end(),
      }
    },
    async 'TypeORM 0.3'() {
      const { DataSource } = olderDriver('typeorm')
      const client = await new DataSource({ type: 'postgres', url: server.url }).initialize()
      return {
        client,
        transaction: (work) => client.transaction(work),
        close: () => client.destroy(),
      }
    },
  }

  it('guards any name through pg-promise if backslashes are escapes', async () => {
    const library = olderDriver('pg-promise')()
    const options = '-c standard_conforming_strings=off -c backslash_quote=off'
    const client = library({ connectionString: server.url, options })
    const holdfast = await connect(client, { commandTimeoutMs: 30_000 })
    for (const name of ['a\\nb', 'ends with \\', "\\'; SELECT 1 / 0; --", '$1 $2 $(a)']) {
      await holdfast
        .mutex(name)
        .run((lease) => client.tx((one: PostgresClient) => guard(lease, one)))
    }
    await holdfast.close()
    library.end()
  })

  it.each(Object.entries(libraries))(
    'supports every kind of lock, and guards a transaction or refuses it: %s',
    async (name, open) => {
      const { client, isRefused, isUnguarded, transaction, close } = await open()
      if (isRefused) await expectRefused(client)
      const target = isRefused ? server.url : (client as PostgresEngineClient)
      const [a, b] = [await connect(target), await connect(target)]
      // A rollback by the application would undo the locks.
      await transaction(expectRefused)
      await expectSharedReads(a.engine)
      for (const [kind, exercise] of exercises) await exercise(a, b, `${name} ${kind}`)
      const mutex = a.mutex(name)
      const lease = await mutex.acquire()
      if (!isUnguarded) {
        await transaction(async (one) => {
          await guard(lease, one)
          await lease.release()
          expect(await mutex.tryAcquire()).toBeNull()
        })
      }
      await expect(transaction((one) => guard(lease, one))).rejects.toBeInstanceOf(
        isUnguarded ? TypeError : LeaseLostError,
      )
      await Promise.all([a.close(), b.close()])
      await close()
    },
  )
})
