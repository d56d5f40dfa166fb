// @module-tag redis
import { afterAll, beforeAll } from 'vitest'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { burstTests } from '../contract/burst.ts'

let server: RunningServer
beforeAll(async () => {
  server = await startServer()
})
afterAll(() => server.stop())

burstTests(() => server.url)
