import { MemoryStore, memory } from 'holdfast/memory'
import { type ContractEnvironment, SimulatedClock, settled } from 'holdfast/testing'
import type { Engine } from '../../../src/core/contract/engine.ts'
import { loseReply, withLostReplies } from '../../support/faults/lost-replies.ts'

const STEP_MS = 7
const LIMIT_MS = 20_000

/** Memory engines in simulated time, so that runs are deterministic and instant. */
export async function memoryWorld(): Promise<ContractEnvironment> {
  const clock = new SimulatedClock(1_000)
  const store = new MemoryStore({ clock, nowMicros: () => 1.8e15 + Math.floor(clock.now()) * 1000 })
  const engines: Engine[] = []
  return {
    clock,
    async engine() {
      const engine = withLostReplies(memory({ store }))
      engines.push(engine)
      return engine
    },
    advance: (ms) => clock.advance(ms),
    async settle(condition) {
      const endMs = clock.now() + LIMIT_MS
      await settled()
      while (!(await condition())) {
        if (clock.now() > endMs) throw new Error(`nothing happened for ${LIMIT_MS} ms`)
        await clock.advance(STEP_MS)
      }
    },
    loseReply,
    async stop() {
      for (const engine of engines) await engine.close()
      if (clock.timers > 0) throw new Error(`${clock.timers} timers were left`)
    },
  }
}
