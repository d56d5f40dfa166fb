import type { Engine } from 'holdfast'
import { postgres } from 'holdfast/postgres'
import type { ContractEnvironment } from 'holdfast/testing'
import pg from 'pg'
import { systemClock } from '../../../src/system/clock.ts'
import { withLostReplies } from './memory-world.ts'
import { realTime } from './real-time.ts'

/** Engines that share a pool. Each has its own LISTEN connection. */
export function postgresWorlds(
  url: string,
  direct?: string | false,
): { start(): Promise<ContractEnvironment>; end(): Promise<void> } {
  const pool = new pg.Pool({ connectionString: url, max: 8 })
  return {
    async start() {
      const engines: Engine[] = []
      const losing = new Set<Engine>()
      return {
        ...realTime(systemClock),
        async engine() {
          // A busy machine may keep many calls at once waiting for the pool.
          const options = { commandTimeoutMs: 10_000, ...(direct === undefined ? {} : { direct }) }
          const engine = withLostReplies(postgres(pool, options), losing)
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
    end: () => pool.end(),
  }
}
