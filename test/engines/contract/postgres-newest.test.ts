// @module-tag full
import { engineContract } from 'holdfast/testing'
import { afterAll, beforeAll, describe, it } from 'vitest'
import { type RunningPostgres, startPostgres } from '../../support/servers/postgres.ts'
import { postgresWorlds } from './postgres-world.ts'

describe('PostgreSQL 18', { tags: ['postgresql-18'] }, () => {
  let server: RunningPostgres
  let worlds: ReturnType<typeof postgresWorlds>
  beforeAll(async () => {
    server = await startPostgres({ name: 'postgresql-18', settings: ['max_connections=200'] })
    worlds = postgresWorlds(server.url)
  })
  afterAll(async () => {
    await worlds.end()
    await server[Symbol.asyncDispose]()
  })

  engineContract({ records: true, describe, it, name: 'postgres', start: () => worlds.start() })
})
