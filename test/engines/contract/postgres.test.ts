import { engineContract } from 'holdfast/testing'
import { afterAll, beforeAll, describe, it } from 'vitest'
import { type RunningPostgres, startPostgres } from '../../support/servers/postgres.ts'
import { postgresWorlds } from './postgres-world.ts'

describe('PostgreSQL', { tags: ['postgresql'] }, () => {
  let server: RunningPostgres
  let worlds: ReturnType<typeof postgresWorlds>
  beforeAll(async () => {
    server = await startPostgres({ settings: ['max_connections=200'] })
    worlds = postgresWorlds(server.url)
  })
  afterAll(async () => {
    await worlds.end()
    await server[Symbol.asyncDispose]()
  })

  // The tests spend most of their time waiting, so they run concurrently.
  engineContract({
    records: true,
    describe,
    it: it.concurrent,
    name: 'postgres',
    start: () => worlds.start(),
  })
})
