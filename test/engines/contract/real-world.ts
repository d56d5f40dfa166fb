import type { Engine } from 'holdfast'
import type { ContractEnvironment } from 'holdfast/testing'
import { systemClock } from '../../../src/system/clock.ts'
import { withLostReplies } from './memory-world.ts'
import { realTime } from './real-time.ts'

/** A world of the engines that `open` creates, on the system clock. */
export function realWorld(open: () => Engine | Promise<Engine>): ContractEnvironment {
  const engines: Engine[] = []
  const losing = new Set<Engine>()
  return {
    ...realTime(systemClock),
    async engine() {
      const engine = withLostReplies(await open(), losing)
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
}
