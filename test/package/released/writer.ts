// Stores one of everything at the given URL, and keeps its leases until SIGTERM.
import { once } from 'node:events'
import * as library from 'holdfast'
import { schedule } from 'holdfast/schedule'
import type { WithOncePer } from './once-per.ts'

const { connect, oncePer } = library as typeof library & WithOncePer
const HOUR_MS = 3_600_000

const holdfast = await connect(process.argv[2] ?? '', { ttlMs: HOUR_MS, requestTimeoutMs: 30_000 })
const stopped = once(process, 'SIGTERM')
const keepAlive = setInterval(() => {}, HOUR_MS)

await holdfast.once('payment', () => ({ id: 7, note: 'żółć "paid"' }), { fingerprint: 'order 7' })
const owned = await holdfast.mutex('document').ownedBy('ann').acquire({ ttlMs: HOUR_MS })
await holdfast.mutex('cooldown').run(() => {}, { minHoldMs: HOUR_MS })
await oncePer(holdfast.mutex('daily'), 24 * HOUR_MS, () => {}, { history: true })

let runs = 0
const report = await new Promise<ReturnType<typeof schedule>>((resolve) => {
  const options = { everyMs: 1000, retries: 0, onError: () => {} }
  const handle = schedule(holdfast, 'report', options, () => {
    if (++runs === 1) throw new Error('the printer is on fire')
    resolve(handle)
  })
})
await report.stop()

const mutex = await holdfast.mutex('mutex').acquire({ label: 'old' })
await holdfast.semaphore('pool', { capacity: 3 }).acquire({ permits: 2 })
await holdfast.readWriteLock('config').read.acquire()
await holdfast.election('leader').campaign()
const fences = { owned: owned.fence, mutex: mutex.fence }
console.log(`stored ${JSON.stringify({ fences, jobs: await holdfast.jobs() })}`)

await stopped
await holdfast.close()
clearInterval(keepAlive)
