// @module-tag redis
import { afterAll, beforeAll } from 'vitest'
import { busyProcessTests } from '../contract/busy-process.ts'
import { type RunningServer, startServer } from '../support/servers.ts'

let server: RunningServer
beforeAll(async () => {
  server = await startServer()
})
afterAll(() => server.stop())

busyProcessTests(() => server.url)
