import { execFile } from 'node:child_process'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { createHoldfast, LeaseLostError } from 'holdfast'
import { guard, type PostgresClient, postgres } from 'holdfast/postgres'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { exercises } from '../../support/matrix.ts'
import { type RunningPostgres, startPostgres } from '../../support/postgres.ts'

const run = promisify(execFile)

type Work = (transaction: PostgresClient) => Promise<void>

interface Opened {
  readonly client: PostgresClient
  readonly transaction: (work: Work) => Promise<unknown>
  readonly close: () => Promise<unknown>
}

/** As many programs have them; those that are installed here are in `clients.test.ts`. */
const packages = [
  'postgres@3.4.11',
  'knex@2.5.1',
  'typeorm@0.3.27',
  'pg@8.11.6',
  'pg-promise@12.7.1',
]

describe('PostgreSQL through a client installed for it', { tags: ['postgresql'] }, () => {
  let server: RunningPostgres
  let folder: string
  beforeAll(async () => {
    server = await startPostgres()
    folder = await mkdtemp(join(tmpdir(), 'holdfast-clients-'))
    await writeFile(join(folder, 'package.json'), '{ "private": true }')
    const install = ['install', '--no-audit', '--no-fund', '--prefer-offline', ...packages]
    await run('npm', install, { cwd: folder })
  }, 400_000)
  afterAll(async () => {
    await server[Symbol.asyncDispose]()
    await rm(folder, { recursive: true, force: true })
  })
  const load = (name: string) => createRequire(join(folder, 'any.js'))(name)

  const libraries: Record<string, () => Opened | Promise<Opened>> = {
    'postgres.js 3'() {
      const client = load('postgres')(server.url)
      return {
        client,
        transaction: (work) => client.begin(work),
        close: () => client.end(),
      }
    },
    'Knex 2'() {
      const client = load('knex')({ client: 'pg', connection: server.url })
      return {
        client,
        transaction: (work) => client.transaction(work),
        close: () => client.destroy(),
      }
    },
    'pg-promise 12'() {
      const library = load('pg-promise')()
      const client = library(server.url)
      return {
        client,
        transaction: (work) => client.tx(work),
        close: async () => library.end(),
      }
    },
    async 'TypeORM 0.3'() {
      const { DataSource } = load('typeorm')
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
