// Uses the features that version 0.3.0 added, on a custom store.
import assert from 'node:assert/strict'
import { type CancelPendingRunsResult, createHoldfast, type LockDefaults } from 'holdfast'
import { createEngine, type Engine, systemClock } from 'holdfast/engine'
import { type RunTickOptions, runTick, type TickOutcome } from 'holdfast/schedule'
import { storeContract, type TestContext } from 'holdfast/testing'
import { fullStore } from './full-store.ts'
import { ArrayServer } from './log-store.ts'

const server = new ArrayServer(systemClock)
const keepAlive = setInterval(() => {}, 60_000)
const tests: ((context: TestContext) => Promise<void>)[] = []
storeContract({
  name: 'store',
  open: () => fullStore(server),
  describe: (_, body) => body(),
  it: (_, test) => tests.push(test),
})
assert.ok(tests.length > 8)
for (const test of tests) await test({ skip: () => assert.fail('skipped') })

const defaults: LockDefaults = { ttlMs: 60_000 }
const open = (engine: Engine) => createHoldfast({ engine, requestTimeoutMs: 30_000, ...defaults })
const [a, b] = [open(createEngine(fullStore(server))), open(createEngine(fullStore(server)))]

let inside = 0
await Promise.all(
  Array.from({ length: 60 }, (_, index) =>
    (index % 2 === 0 ? a : b).mutex(`lock ${index % 3}`).run(async () => {
      const bit = 1 << (index % 3)
      assert.equal(inside & bit, 0)
      inside |= bit
      await new Promise(setImmediate)
      inside &= ~bit
    }),
  ),
)

// An interval of about a day whose latest tick has just passed, so both calls are for that tick.
const everyMs = Math.floor(server.timeUs / 1000 / 20_000)
const options: RunTickOptions = { startDeadlineMs: 600_000 }
const first: TickOutcome<number> = await runTick(a, 'report', { everyMs, ...options }, () => 7)
const second = await runTick(b, 'report', { everyMs, ...options }, () => 8)
assert.deepEqual([first.ran && first.value, !second.ran && second.reason], [7, 'already-ran'])
const cancelled: CancelPendingRunsResult = await b.cancelPendingRuns('report')
assert.equal(cancelled.status, 'none')

await Promise.all([a.close(), b.close()])
clearInterval(keepAlive)
console.log('done')
