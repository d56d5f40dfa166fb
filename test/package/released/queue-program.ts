// Uses the features that version 0.5.0 added, on a custom store and a custom engine.
import assert from 'node:assert/strict'
import { connect, createHoldfast, type Expectations, type Finding } from 'holdfast'
import { createEngine, type Engine } from 'holdfast/engine'
import type { Locked } from 'holdfast/nestjs'
import { SimulatedClock } from 'holdfast/testing'
import { ArrayServer } from './log-store.ts'
import { RecordEngine, Store } from './record-engine.ts'

const clock = new SimulatedClock()

async function finish<T>(call: Promise<T>): Promise<T> {
  const [result] = await Promise.all([call, clock.advance(5000)])
  return result
}

const server = new ArrayServer(clock)
const open = () => createHoldfast({ engine: createEngine(server.client(), { clock }), clock })
const [a, b] = [open(), open()]

const first = await finish(a.mutex('stock', { maxHoldMs: Infinity }).acquire())
const join = () => b.mutex('stock').acquire({ timeoutMs: Infinity })
const [second, third] = [join(), join()]
await clock.advance(600_000)
const longWait = async () =>
  (await finish(a.status())).problems.find(({ type }) => type === 'long-wait')
assert.match((await longWait())?.command ?? '', new RegExp(`--fence ${first.fence}\\b`))

await first.release()
const recent = await finish(second)
const moving = await longWait()
assert.equal(moving?.rootBlocker?.type === 'holder' && moving.rootBlocker.moving, true)
assert.equal(moving?.command, undefined)
await finish(recent.release())
await finish((await finish(third)).release())
await finish(Promise.all([a.close(), b.close()]))

class PrefixedEngine extends RecordEngine implements Engine {
  readonly storageLocation = { prefix: 'app:locks:', keyPrefix: 'app:' }

  async diagnose({ layoutOnly }: Expectations): Promise<Finding[]> {
    const texts = { seen: 'No replica.', endangers: 'Nothing.', advice: 'None.' }
    return layoutOnly ? [] : [{ code: 'custom', severity: 'note', ...texts }]
  }
}
const engine = new PrefixedEngine(new Store(), clock)
const custom = createHoldfast({ engine, clock })
assert.equal(custom.location.keyPrefix, 'app:')
assert.ok((await finish(custom.diagnose())).some(({ code }) => code === 'custom'))

assert.equal(await finish(custom.mutex('export').run(() => 'exported')), 'exported')
await finish(custom.close())

export const lockedOptions: Parameters<typeof Locked>[1] = { handover: true }

/** Takes a union that only the last overload accepts. */
const connectTo = (to: string | URL | { url: string }) => connect(to)
for (const to of ['memory:', new URL('memory:'), { url: 'memory:' }]) {
  await (await connectTo(to)).close()
}
const options: Parameters<typeof createHoldfast>[0] = { engine }
assert.equal(options.engine, engine)
console.log('done')
