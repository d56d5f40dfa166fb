// @module-tag full
import { engineContract } from 'holdfast/testing'
import { afterAll, beforeAll, describe, it } from 'vitest'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { redisWorld } from './redis-world.ts'

describe('the oldest supported Redis', { tags: ['redis-6.0'] }, () => {
  let server: RunningServer
  beforeAll(async () => {
    server = await startServer({ server: 'redis-6.0' })
  })
  afterAll(() => server.stop())
  engineContract({
    records: true,
    describe,
    it: it.concurrent,
    name: 'redis (6.0)',
    start: () => redisWorld(server),
  })
})
