// @module-tag redis
import { afterAll, beforeAll } from 'vitest'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { burstTests } from '../contract/burst.ts'
import { handoverTests } from '../contract/handover.ts'

let server: RunningServer
beforeAll(async () => {
  server = await startServer()
})
afterAll(() => server.stop())

burstTests(() => server.url)
handoverTests(() => server.url)
