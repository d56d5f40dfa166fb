import type { Engine } from 'holdfast'
import type { ContractEnvironment } from 'holdfast/testing'
import { systemClock } from '../../../src/system/clock.ts'
import { loseReply, withLostReplies } from '../../support/faults/lost-replies.ts'
import { realTime } from './real-time.ts'

/** A world of the engines that `open` creates, on the system clock. */
export function realWorld(open: () => Engine | Promise<Engine>): ContractEnvironment {
  const engines: Engine[] = []
  return {
    ...realTime(systemClock),
    async engine() {
      const engine = withLostReplies(await open())
      engines.push(engine)
      return engine
    },
    loseReply,
    async stop() {
      await Promise.all(engines.map((engine) => engine.close()))
    },
  }
}
