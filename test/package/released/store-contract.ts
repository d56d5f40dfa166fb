import assert from 'node:assert/strict'
import { createEngine } from 'holdfast/engine'
import {
  type ContractEnvironment,
  engineContract,
  SimulatedClock,
  type TestContext,
} from 'holdfast/testing'
import { ArrayServer } from './log-store.ts'

async function start(): Promise<ContractEnvironment> {
  const clock = new SimulatedClock()
  const server = new ArrayServer(clock)
  return {
    clock,
    engine: async () => createEngine(server.client(), { clock }),
    advance: (ms) => clock.advance(ms),
    async settle(condition) {
      const deadline = clock.now() + 30_000
      while (!(await condition())) {
        assert.ok(clock.now() < deadline, 'the condition never became true')
        await clock.advance(10)
      }
    },
    stop: async () => {},
  }
}

const tests: ((context: TestContext) => Promise<void>)[] = []
engineContract({
  name: 'store',
  records: true,
  start,
  describe: (_, body) => body(),
  it: (_, test) => tests.push(test),
})
let skipped = 0
for (const test of tests) await test({ skip: () => skipped++ })
console.log(tests.length - skipped)
