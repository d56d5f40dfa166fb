// @module-tag postgresql
import { afterAll, beforeAll } from 'vitest'
import { createEngineForUrl } from '../../../src/engines/postgres/create.ts'
import { type RunningPostgres, startPostgres } from '../../support/servers/postgres.ts'
import { catchUp, sql, untilTrue } from '../postgres/recovery/helpers.ts'
import { faultContract, networkWorld } from './faults.ts'

const open = ([port]: readonly number[]) =>
  createEngineForUrl(`postgres://holdfast@127.0.0.1:${port}/postgres`, { commandTimeoutMs: 10_000 })

let server: RunningPostgres
beforeAll(async () => {
  server = await startPostgres()
})
afterAll(() => server[Symbol.asyncDispose]())

faultContract({
  name: 'postgres',
  faults: ['freezingEngine', 'distantEngine'],
  start: async () => networkWorld({ ports: [server.port], open }),
})

faultContract({
  name: 'postgres with an asynchronous replica',
  faults: ['isolatePrimary'],
  async start() {
    const primary = await startPostgres()
    const replica = await startPostgres({ replicaOf: primary })
    const ports = [primary.port]
    return networkWorld({
      ports,
      open,
      async isolatePrimary() {
        await catchUp(primary, replica)
        // The replica reconnects with this setting, and the primary refuses it.
        await sql(replica.url, "ALTER SYSTEM SET primary_slot_name = 'missing'")
        await sql(replica.url, 'SELECT pg_reload_conf()')
        await untilTrue(
          primary.url,
          "count(*) = 0 FROM pg_stat_replication WHERE state = 'streaming'",
        )
        return async () => {
          await primary.stop('crash')
          await sql(replica.url, 'SELECT pg_promote()')
          ports[0] = replica.port
        }
      },
      stop: () => Promise.all([primary, replica].map((one) => one[Symbol.asyncDispose]())),
    })
  },
})
