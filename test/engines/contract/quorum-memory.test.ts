import { MemoryStore, memory } from 'holdfast/memory'
import { quorum } from 'holdfast/quorum'
import {
  type ContractEnvironment,
  engineContract,
  SimulatedClock,
  seededRandom,
  settled,
} from 'holdfast/testing'
import { describe, it } from 'vitest'
import type { Engine } from '../../../src/core/contract/engine.ts'
import { loseReply, withLostReplies } from '../../support/faults/lost-replies.ts'

const STEP_MS = 7
const LIMIT_MS = 20_000

/** Quorums of three stores with widely skewed wall clocks, in simulated time. */
async function quorumWorld(): Promise<ContractEnvironment> {
  const clock = new SimulatedClock(1_000)
  const stores = [0, 40_000, -3_000_000].map(
    (skew) =>
      new MemoryStore({ clock, nowMicros: () => 1.8e15 + skew + Math.floor(clock.now()) * 1000 }),
  )
  const random = seededRandom(1)
  const engines: Engine[] = []
  return {
    clock,
    async engine() {
      const nodes = stores.map((store) => memory({ store }))
      const engine = withLostReplies(quorum(nodes, { clock, random }))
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

const { guarantees } = quorum([memory(), memory(), memory()])

engineContract({ guarantees, describe, it, name: 'a quorum of memory engines', start: quorumWorld })
