/**
 * A BullMQ worker that runs one job per account at a time, across all workers. A job for a busy
 * account is delayed, so that it does not occupy a worker. Start several, then run `add.mjs`:
 *
 *   node examples/bullmq/worker.mjs redis://localhost:6379
 */
import { setTimeout as work } from 'node:timers/promises'
import { DelayedError, Worker } from 'bullmq'
import { createHoldfast, shutDownOnSignal } from 'holdfast'
import { redis } from 'holdfast/redis'
import { Redis } from 'ioredis'

const [url = 'redis://localhost:6379'] = process.argv.slice(2)

const connection = new Redis(url, { maxRetriesPerRequest: null })
const holdfast = createHoldfast({ engine: redis(connection) })

const now = () => new Date().toISOString()

const worker = new Worker(
  'invoices',
  async (job, token) => {
    const { account } = job.data
    const lease = await holdfast.mutex(`account:${account}`).tryAcquire({ maxHoldMs: 20_000 })
    if (lease === null) {
      await job.moveToDelayed(Date.now() + 100, token)
      throw new DelayedError()
    }
    try {
      console.log(`${now()} begin ${job.id} ${account}, fence ${lease.fence}`)
      await work(job.data.ms, undefined, { signal: lease.signal })
      console.log(`${now()} end ${job.id} ${account}`)
    } finally {
      // A failed release must not fail completed work. The lease expires anyway.
      await lease.release().catch(console.error)
    }
  },
  { connection, concurrency: 4 },
)
worker.on('failed', (job, error) => console.log(`failed ${job?.id} ${error.message}`))

// Running jobs finish while locks still work, and the others stay queued.
shutDownOnSignal(holdfast, {
  onDrain: () => worker.close(),
  onClosed: () => connection.disconnect(),
})
await worker.waitUntilReady()
console.log('ready')
