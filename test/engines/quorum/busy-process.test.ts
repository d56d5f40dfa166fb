// @module-tag redis
import { afterAll, beforeAll } from 'vitest'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { busyProcessTests } from '../contract/busy-process.ts'

// No proxies: they would run in this process and block with it.
let servers: RunningServer[] = []
beforeAll(async () => {
  servers = await Promise.all([startServer(), startServer(), startServer()])
})
afterAll(() => Promise.all(servers.map((server) => server.stop())))

busyProcessTests(() => `quorum:${servers.map(({ url }) => url).join(',')}`)
