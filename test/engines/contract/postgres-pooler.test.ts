// @module-tag full
import { engineContract } from 'holdfast/testing'
import { afterAll, beforeAll, describe, it } from 'vitest'
import {
  type RunningPgBouncer,
  type RunningPostgres,
  startPgBouncer,
  startPostgres,
} from '../../support/servers/postgres.ts'
import { postgresWorlds } from './postgres-world.ts'

describe('PostgreSQL behind PgBouncer in transaction mode', {
  tags: ['postgresql', 'pgbouncer'],
}, () => {
  let server: RunningPostgres
  let pooler: RunningPgBouncer
  beforeAll(async () => {
    server = await startPostgres({ settings: ['max_connections=200'] })
    pooler = await startPgBouncer(server)
  })
  afterAll(async () => {
    await pooler[Symbol.asyncDispose]()
    await server[Symbol.asyncDispose]()
  })

  for (const [title, isDirect] of [
    ['with a direct LISTEN connection', true],
    ['with polling, because the pooler does not support LISTEN', false],
  ] as const) {
    describe(title, () => {
      let worlds: ReturnType<typeof postgresWorlds>
      beforeAll(() => {
        worlds = postgresWorlds(pooler.url, isDirect ? server.url : undefined)
      })
      afterAll(() => worlds.end())

      engineContract({ records: true, describe, it, name: 'postgres', start: () => worlds.start() })
    })
  }
})
