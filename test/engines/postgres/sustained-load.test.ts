// @module-tag postgresql
import { connect } from 'holdfast'
import { afterAll, beforeAll, it } from 'vitest'
import { REQUESTS, serveBeside } from '../../support/load/sustained-load.ts'
import { describeRepeats } from '../../support/repeats.ts'
import { type RunningPostgres, startPostgres } from '../../support/servers/postgres.ts'

let server: RunningPostgres
beforeAll(async () => {
  server = await startPostgres()
})
afterAll(() => server[Symbol.asyncDispose]())

describeRepeats(['1', '2', '5'], 'with %s connections', (limit) => {
  it.each(Object.keys(REQUESTS))('constant %s calls starve no other kind', async (kind) => {
    const url = Object.assign(new URL(server.url), { search: `connection_limit=${limit}` })
    await using holdfast = await connect(url, { namespace: `${kind}-${limit}`, ttlMs: 60_000 })
    await serveBeside(holdfast, kind, 100)
  })
})
