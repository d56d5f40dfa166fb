// @module-tag redis

import { memory } from 'holdfast/memory'
import { quorum } from 'holdfast/quorum'
import { type ContractEnvironment, engineContract } from 'holdfast/testing'
import { afterAll, beforeAll, describe, it } from 'vitest'
import type { Engine } from '../../../src/core/contract/engine.ts'
import { openRedis } from '../../../src/engines/redis/index.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { loseReply, withLostReplies } from '../../support/faults/lost-replies.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { realTime } from './real-time.ts'
import { TIMEOUTS } from './redis-world.ts'

/** Quorums over real servers, in real time. */
async function quorumWorld(servers: readonly RunningServer[]): Promise<ContractEnvironment> {
  const engines: Engine[] = []
  return {
    ...realTime(systemClock),
    async engine() {
      const nodes = await Promise.all(servers.map(({ url }) => openRedis(url, TIMEOUTS)))
      const engine = withLostReplies(quorum(nodes, { nodeTimeoutMs: 5_000 }))
      engines.push(engine)
      return engine
    },
    loseReply,
    async stop() {
      for (const engine of engines) await engine.close()
    },
  }
}

describe('a quorum of three servers', () => {
  let servers: RunningServer[]
  beforeAll(async () => {
    servers = await Promise.all([startServer(), startServer(), startServer()])
  })
  afterAll(async () => {
    await Promise.all(servers.map((server) => server.stop()))
  })
  const guarantees = { ...quorum([memory(), memory(), memory()]).guarantees, shared: true }
  engineContract({
    guarantees,
    describe,
    it: it.concurrent,
    name: 'a quorum of Redis servers',
    start: () => quorumWorld(servers),
  })
})
