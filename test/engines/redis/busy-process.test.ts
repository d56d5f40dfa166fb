// @module-tag redis
import { afterAll, beforeAll } from 'vitest'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { busyProcessTests } from '../contract/busy-process.ts'

let server: RunningServer
beforeAll(async () => {
  server = await startServer()
})
afterAll(() => server.stop())

busyProcessTests(() => server.url)
