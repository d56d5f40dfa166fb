import { engineContract } from 'holdfast/testing'
import { describe, it } from 'vitest'
import { SERVER } from '../../../src/connect/capabilities.ts'
import { lazyEngine } from '../../../src/connect/lazy-engine.ts'
import { withNamespace } from '../../../src/connect/namespaced-engine.ts'
import type { Engine } from '../../../src/core/contract/engine.ts'
import { memoryWorld } from './memory-world.ts'

engineContract({
  describe,
  it,
  name: 'a lazy engine in a namespace',
  async start() {
    const world = await memoryWorld()
    const inners = new Map<Engine, Engine>()
    return {
      ...world,
      async engine() {
        const inner = await world.engine()
        const options = { name: 'memory', clock: world.clock, maxWaitMs: undefined, onConnect() {} }
        const engine = withNamespace(
          lazyEngine({ ...SERVER, ...options, load: async () => inner }),
          'test',
        )
        await engine.inspect('connect')
        inners.set(engine, inner)
        return engine
      },
      loseReply: async (engine) => await world.loseReply?.(inners.get(engine) as Engine),
    }
  },
})
