// A custom engine with the optional members that version 0.3.0 added.
import assert from 'node:assert/strict'
import { createHoldfast, EngineError } from 'holdfast'
import type { Claim, Engine, EntryStatus, QueueEntry, RecordKind } from 'holdfast/engine'
import { SimulatedClock } from 'holdfast/testing'
import { RecordEngine, Store } from './record-engine.ts'

const clock = new SimulatedClock()
const store = new Store()

class FullEngine extends RecordEngine implements Engine {
  readonly defaultRequestTimeoutMs = 60_000

  constructor() {
    super(store, clock)
    this.records.purge = async ({ name, identity }: QueueEntry, kind: RecordKind) => {
      if (store.table.get(name)?.holder?.place.identity !== identity) return false
      store.records[kind].delete(name)
      return true
    }
  }

  override acquire(claim: Claim): Promise<EntryStatus> {
    if (claim.name !== 'unreachable') return super.acquire(claim)
    const details = { engine: this.name, operation: 'acquire', outcome: 'none' } as const
    return Promise.reject(new EngineError({ ...details, transient: true, problem: 'no route' }))
  }
}

const holdfast = createHoldfast({ engine: new FullEngine(), clock })

async function finish<T>(call: Promise<T>): Promise<T> {
  const [result] = await Promise.all([call, clock.advance(1000)])
  return result
}

assert.equal(await finish(holdfast.once('payment', () => 1)), 1)
assert.equal(store.records.result.size, 1)
await finish(holdfast.forgetResult('payment'))
assert.equal(store.records.result.size, 0)

const errors: unknown[] = []
holdfast
  .mutex('unreachable')
  .tryAcquire()
  .catch((error: unknown) => errors.push(error))
await clock.advance(30_000)
assert.equal(errors.length, 0)
await clock.advance(60_000)
assert.ok(errors[0] instanceof EngineError)
console.log('done')
