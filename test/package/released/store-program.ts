// Uses the features that version 0.2.0 added, on a custom store.
import assert from 'node:assert/strict'
import { createHoldfast, type RunJobResult } from 'holdfast'
import { createEngine } from 'holdfast/engine'
import { schedule } from 'holdfast/schedule'
import { SimulatedClock } from 'holdfast/testing'
import { ArrayServer } from './log-store.ts'

const clock = new SimulatedClock()
const server = new ArrayServer(clock)
const open = () => createHoldfast({ engine: createEngine(server.client(), { clock }), clock })
const [a, b] = [open(), open()]

async function finish<T>(call: Promise<T>): Promise<T> {
  const [result] = await Promise.all([call, clock.advance(15_000)])
  return result
}

let replays = 0
const pay = (id: number) => finish(a.once('payment', () => id, { onReplay: () => void replays++ }))
assert.deepEqual([await pay(1), await pay(2), replays], [1, 1, 1])
await finish(b.forgetResult('payment'))
assert.equal(await pay(3), 3)

let runs = 0
const handle = schedule(a, 'report', { manual: true, onError: () => {} }, () => {
  if (++runs === 1) throw new Error('the printer is on fire')
})
await clock.advance(1000)
const first: RunJobResult = await finish(b.runJob('report'))
const rerun = await finish(b.runJob('report', { retryFailed: true }))
assert.deepEqual([first.status, rerun.status, runs], ['started', 'started', 2])
assert.equal((await finish(b.pauseJob('report'))).status, 'changed')
assert.equal((await finish(b.resumeJob('report'))).status, 'changed')
assert.deepEqual((await finish(b.status())).problems, [])

await finish(handle.stop())
await finish(Promise.all([a.close(), b.close()]))
assert.ok(server.calls.compact > 0)
console.log('done')
