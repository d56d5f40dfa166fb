import { readFileSync } from 'node:fs'
import { createEngine, type Engine, systemClock } from 'holdfast/engine'
import { engineContract } from 'holdfast/testing'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { logStore } from '../../examples/custom-engine/store.ts'
import { KIT_GUARANTEES } from '../../src/engines/shared/guarantees.ts'
import { withLostReplies } from '../engines/contract/memory-world.ts'
import { realTime } from '../engines/contract/real-time.ts'
import { type RunningPostgres, startPostgres } from '../support/postgres.ts'

const read = (path: string) => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8')

it('shows the whole example in the guide', () => {
  expect(read('docs/internals/custom-engines.md')).toContain(
    read('examples/custom-engine/store.ts'),
  )
})

describe('the custom engine of the guide', { tags: ['postgresql'] }, () => {
  let server: RunningPostgres
  let store: ReturnType<typeof logStore>
  beforeAll(async () => {
    server = await startPostgres()
    store = logStore(server.url)
  })
  afterAll(async () => {
    await store.close()
    await server[Symbol.asyncDispose]()
  })

  engineContract({
    records: true,
    guarantees: KIT_GUARANTEES,
    describe,
    it: it.concurrent,
    name: 'example',
    async start() {
      const engines: Engine[] = []
      const losing = new Set<Engine>()
      return {
        ...realTime(systemClock),
        async engine() {
          // The engines share one pool, which may be busy.
          const shared = { ...store, close: async () => {} }
          engines.push(withLostReplies(createEngine(shared, { commandTimeoutMs: 10_000 }), losing))
          return engines.at(-1)!
        },
        loseReply: async (engine) => void losing.add(engine),
        stop: async () => void (await Promise.all(engines.map((engine) => engine.close()))),
      }
    },
  })
})
