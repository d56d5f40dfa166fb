// @module-tag older-drivers
import { createHoldfast, LeaseLostError } from 'holdfast'
import { guard, type PostgresClient, postgres } from 'holdfast/postgres'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { olderDriver } from '../../support/ecosystem.ts'
import { exercises } from '../../support/matrix.ts'
import { type RunningPostgres, startPostgres } from '../../support/postgres.ts'

type Work = (transaction: PostgresClient) => Promise<void>

interface Opened {
  readonly client: PostgresClient
  readonly transaction: (work: Work) => Promise<unknown>
  readonly close: () => Promise<unknown>
}

describe('PostgreSQL through a client installed for it', { tags: ['postgresql'] }, () => {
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
        transaction: (work) => client.begin(work),
        close: () => client.end(),
      }
    },
    'Knex 2'() {
      const client = olderDriver('knex')({ client: 'pg', connection: server.url })
      return {
        client,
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

  it.each(Object.entries(libraries))(
    'serves every kind of lock and guards a transaction: %s',
    async (name, open) => {
      const { client, transaction, close } = await open()
      const [a, b] = [1, 2].map(() => createHoldfast({ engine: postgres(client) }))
      if (a === undefined || b === undefined) return
      // Its locks would go with the work of the program.
      const within = transaction(async (one) => void postgres(one))
      await expect(within).rejects.toThrow('single connection or a transaction')
      for (const [kind, exercise] of exercises) await exercise(a, b, `${name} ${kind}`)
      const mutex = a.mutex(name)
      const lease = await mutex.acquire()
      await transaction(async (one) => {
        await guard(lease, one)
        await lease.release()
        expect(await mutex.tryAcquire()).toBeNull()
      })
      await expect(transaction((one) => guard(lease, one))).rejects.toBeInstanceOf(LeaseLostError)
      await Promise.all([a.close(), b.close()])
      await close()
    },
  )
})
