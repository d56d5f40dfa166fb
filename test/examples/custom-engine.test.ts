import { readFileSync } from 'node:fs'
import { createEngine } from 'holdfast/engine'
import { engineContract } from 'holdfast/testing'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { logStore } from '../../examples/custom-engine/store.ts'
import { KIT_GUARANTEES } from '../../src/engines/shared/guarantees.ts'
import { realWorld } from '../engines/contract/real-world.ts'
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
    // The engines share one pool, which may be busy.
    start: async () =>
      realWorld(() =>
        createEngine({ ...store, close: async () => {} }, { commandTimeoutMs: 10_000 }),
      ),
  })
})
