// @module-tag full
// @module-tag postgresql
import { afterAll, beforeAll } from 'vitest'
import { type RunningPostgres, startPostgres } from '../../support/servers/postgres.ts'
import { burstTests } from '../contract/burst.ts'
import { handoverTests } from '../contract/handover.ts'

let server: RunningPostgres
beforeAll(async () => {
  server = await startPostgres()
})
afterAll(() => server[Symbol.asyncDispose]())

burstTests(() => server.url)
handoverTests(() => server.url)
