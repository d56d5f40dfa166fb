// Tries the given locks in one tick with failover protection, and holds those it gets until SIGTERM.
import { once } from 'node:events'
import { connect } from 'holdfast'

const [url = '', ...names] = process.argv.slice(2)
const holdfast = await connect(url, {
  afterFailover: 'wait',
  ttlMs: 60_000,
  commandTimeoutMs: 30_000,
  connectTimeoutMs: 60_000,
  requestTimeoutMs: 30_000,
})
const stopped = once(process, 'SIGTERM')
const keepRunning = setInterval(() => {}, 1000)
const leases = await Promise.all(names.map((name) => holdfast.mutex(name).tryAcquire()))
console.log(`fences ${JSON.stringify(leases.map((lease) => lease?.fence ?? null))}`)
await stopped
clearInterval(keepRunning)
for (const lease of leases) await lease?.release()
await holdfast.close()
