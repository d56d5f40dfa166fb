import type { Engine } from 'holdfast'
import { mongodb } from 'holdfast/mongodb'
import type { ContractEnvironment } from 'holdfast/testing'
import { MongoClient } from 'mongodb'
import { systemClock } from '../../../src/system/clock.ts'
import { withLostReplies } from './memory-world.ts'
import { realTime } from './real-time.ts'

/** Engines that share a client. */
export function mongodbWorlds(url: string): {
  start(): Promise<ContractEnvironment>
  end(): Promise<void>
} {
  const client = new MongoClient(url)
  return {
    async start() {
      const engines: Engine[] = []
      const losing = new Set<Engine>()
      return {
        ...realTime(systemClock),
        async engine() {
          // A busy machine may delay replication.
          const connected = mongodb(client, { commandTimeoutMs: 10_000 })
          await connected.whenConnected?.()
          const engine = withLostReplies(connected, losing)
          engines.push(engine)
          return engine
        },
        async loseReply(engine) {
          losing.add(engine)
        },
        async stop() {
          await Promise.all(engines.map((engine) => engine.close()))
        },
      }
    },
    end: () => client.close(),
  }
}
