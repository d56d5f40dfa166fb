// @module-tag full
// @module-tag redis
import { engineContract } from 'holdfast/testing'
import { afterAll, beforeAll, describe, it } from 'vitest'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { endFirstPause } from '../redis/recovery/support.ts'
import { redisWorld } from './redis-world.ts'

describe('the redis engine with failover protection', () => {
  let server: RunningServer
  beforeAll(async () => {
    server = await startServer()
    await endFirstPause(server.url)
  })
  afterAll(() => server.stop())
  // Most of the time is waiting for leases to end.
  engineContract({
    records: true,
    describe,
    it: it.concurrent,
    name: "redis (afterFailover: 'wait')",
    start: () => redisWorld(server, { afterFailover: 'wait' }),
  })
})
