/**
 * Runs a task under a lock on Redis, or gives up if another process holds the lock. `compete.mjs`
 * starts five of these. You can also start them yourself, in several terminals:
 *
 *   node examples/redis-lock/worker.mjs redis://localhost:6379
 */
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'holdfast'

const [url = 'redis://localhost:6379', name = `process ${process.pid}`] = process.argv.slice(2)

const holdfast = await connect(url)

// Holdfast renews the lease while the task runs, and releases it even if the task throws.
const outcome = await holdfast.mutex('task').tryRun(async ({ signal }) => {
  console.log(`${name} acquired the lock`)
  // Your work. The signal aborts if the lease is lost.
  await sleep(2000, undefined, { signal })
  // Only for compete.mjs: keep the lock until the slowest process has tried.
  if (process.connected) await once(process, 'disconnect', { signal })
})

console.log(outcome.ran ? `${name} finished and released the lock` : `${name} gave up`)
await holdfast.close()
