/**
 * Graceful shutdown on SIGTERM: the current step finishes and the lock is released, so the next
 * waiter does not have to wait for the lease to expire. Start two, then stop the first:
 *
 *   node examples/shutdown/worker.mjs redis://localhost:6379
 */
import { setTimeout as work } from 'node:timers/promises'
import { createHoldfast } from 'holdfast'

const [url = 'redis://localhost:6379'] = process.argv.slice(2)

const holdfast = createHoldfast({ url })
let stopping = false

async function stop(signal) {
  console.log(`${signal}: finishing`)
  stopping = true
  // Waiting calls are cancelled immediately, and running work gets 25 s to finish.
  await holdfast.close({ finishMs: 25_000 })
  console.log('stopped')
  // Only the exit stops a step that is still running. Node prints pending warnings first.
  setImmediate(() => process.exit())
}
process.on('SIGTERM', stop).on('SIGINT', stop)

async function importAll(lease) {
  console.log(`holding, fence ${lease.fence}`)
  for (let step = 1; !stopping; step++) {
    lease.assertHeld()
    await work(200)
    console.log(`step ${step} done`)
  }
}

console.log('waiting')
await holdfast
  .mutex('import')
  .run(importAll, { ttlMs: 60_000, timeoutMs: Infinity })
  .catch((error) => {
    if (error.code !== 'HOLDFAST_CLOSED') throw error
    console.log('cancelled')
  })
