// Uses the features that version 0.4.0 added, on a custom store and a custom engine.
import assert from 'node:assert/strict'
import { connect, createHoldfast, LeaseLostError, type Problem, type RootBlocker } from 'holdfast'
import { createEngine, type EntryStatus, type QueueEntry } from 'holdfast/engine'
import { schedule } from 'holdfast/schedule'
import { SimulatedClock } from 'holdfast/testing'
import { ArrayServer } from './log-store.ts'
import { RecordEngine, Store } from './record-engine.ts'

const clock = new SimulatedClock()

async function finish<T>(call: Promise<T>): Promise<T> {
  const [result] = await Promise.all([call, clock.advance(15_000)])
  return result
}

const server = new ArrayServer(clock)
const open = () => createHoldfast({ engine: createEngine(server.client(), { clock }), clock })
const [a, b] = [open(), open()]

const timing = { manual: true, maxHoldMs: Infinity, onError: () => {} } as const
const handle = schedule(a, 'report', timing, () => {
  throw new Error('the printer is on fire')
})
await clock.advance(1000)
await finish(b.runJob('report'))
await finish(b.runJob('report'))
const [job] = await finish(b.jobs())
assert.deepEqual([job?.failures?.count, job?.failures?.capped], [2, false])

const stuck = await finish(a.mutex('stock', { maxHoldMs: Infinity }).acquire())
const next = b.mutex('stock').acquire({ timeoutMs: Infinity })
await clock.advance(600_000)
const { problems } = await finish(b.status())
const problem = (type: Problem['type']) => problems.find((each) => each.type === type)
assert.match(problem('job-failed')?.cause ?? '', /the printer is on fire/)
assert.match(problem('job-failed')?.command ?? '', /^holdfast .*report/)
assert.ok((problem('long-wait')?.ageMs ?? 0) >= 600_000)
const blocker: RootBlocker | undefined = problem('long-wait')?.rootBlocker
assert.equal(blocker?.type === 'holder' && blocker.holder.fence, stuck.fence)

await finish(stuck.release())
assert.ok((await finish(next)).fence > stuck.fence)
await finish(handle.stop())
await finish(Promise.all([a.close(), b.close()]))

const configuredTtls = new Set<number | undefined>()
class ExtendingEngine extends RecordEngine {
  override renew(entries: readonly QueueEntry[]): Promise<EntryStatus[]> {
    for (const { configuredTtlMs } of entries) configuredTtls.add(configuredTtlMs)
    return super.renew(entries)
  }
}
const custom = createHoldfast({ engine: new ExtendingEngine(new Store(), clock), clock })
const mutex = custom.mutex('export', { ttlMs: 5000 })
await finish(mutex.run((lease) => lease.renew({ ttlMs: 60_000 })))
assert.deepEqual([...configuredTtls], [5000])
await finish(custom.close())

assert.equal(new LeaseLostError('export', 1, 'expired', undefined, 0, 5000).reason, 'expired')

const url: Parameters<typeof connect>[0] = process.env['AN_UNSET_VARIABLE']
await assert.rejects(connect(url), TypeError)
console.log('done')
