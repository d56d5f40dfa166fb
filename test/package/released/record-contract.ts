import assert from 'node:assert/strict'
import {
  type ContractEnvironment,
  engineContract,
  SimulatedClock,
  type TestContext,
} from 'holdfast/testing'
import { RecordEngine, Store } from './record-engine.ts'

async function start(): Promise<ContractEnvironment> {
  const clock = new SimulatedClock()
  const store = new Store()
  return {
    clock,
    engine: async () => new RecordEngine(store, clock),
    advance: (ms) => clock.advance(ms),
    async settle(condition) {
      while (!(await condition())) {
        assert.ok(clock.now() < 30_000, 'the condition never became true')
        await clock.advance(10)
      }
    },
    stop: async () => {},
  }
}

const tests: ((context: TestContext) => Promise<void>)[] = []
engineContract({
  name: 'records',
  records: true,
  start,
  describe: (_, body) => body(),
  it: (_, test) => tests.push(test),
})
let skipped = 0
for (const test of tests) await test({ skip: () => skipped++ })
console.log(tests.length - skipped)
