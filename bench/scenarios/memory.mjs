import { HOLDFAST } from '../contenders/holdfast.mjs'
import { PEERS } from '../contenders/peers.mjs'
import { RAW } from '../contenders/raw.mjs'
import { backends } from '../suite/backends.mjs'
import { Workers } from '../suite/workers.mjs'
import { sampleEngine } from './capacity.mjs'

/** @import { Context } from '../suite/context.mjs' */

/** Long enough that no renewal runs during a measurement. */
const ttlMs = 60_000

/** @param {Workers} workers */
const heapOf = async (workers) => (await workers.run('heap'))[0].bytes

/** @param {Context} context */
async function measureHeap(context) {
  const backend = await backends.redis.start(context)
  const locks = context.scaled(10_000)
  // Memory use does not depend on timing, so the contenders run at the same time.
  return await Promise.all(
    context.select('redis', [RAW, HOLDFAST, ...PEERS]).map(async (contender) => {
      const workers = await Workers.start(context, backend, contender, { ttlMs })
      // Compiled code and other one-time allocations are not a cost per lock.
      await workers.run('useOnce', { locks: locks / 2 })
      const before = await heapOf(workers)
      await workers.run('hold', { locks })
      const held = ((await heapOf(workers)) - before) / locks
      await workers.run('releaseAll')
      const released = ((await heapOf(workers)) - before) / locks
      return { contender, samples: [{ held, released }] }
    }),
  )
}

/**
 * @param {Context} context
 * @param {Workers} workers
 * @param {import('../suite/backends.mjs').Backend} backend
 */
async function measureFootprint(context, workers, backend) {
  const locks = context.scaled(10_000)
  const queues = { locks: context.scaled(100), waitersPerLock: 50 }
  const waiters = queues.locks * queues.waitersPerLock
  const after = async (task, options) => {
    await workers.run(task, options)
    if (task === 'useOnce') await backend.compact?.(workers.target)
    return { heap: await heapOf(workers), ...(await backend.footprint(workers.target)) }
  }
  const initial = await after('useOnce', { locks: locks / 10 })
  const released = await after('useOnce', { locks })
  const holding = await after('hold', { locks })
  // The first waiter also pays for the listener connection and for loading scripts.
  const listening = await after('addWaiters', { locks: 1, waitersPerLock: 1 })
  const waiting = await after('addWaiters', queues)
  return {
    serverPerLock: (holding.bytes - released.bytes) / locks,
    serverPerWaiter: (waiting.bytes - listening.bytes) / waiters,
    serverPerName: (released.bytes - initial.bytes) / locks,
    heapPerWaiter: (waiting.heap - listening.heap) / waiters,
    connections: holding.connections,
    connectionsWaiting: waiting.connections,
  }
}

/** @type {import('./index.mjs').Scenario[]} */
export const memoryScenarios = [
  {
    name: 'heap',
    title: 'Redis: heap memory per lock',
    note: "The figures include the benchmark's own handle for each lock, which is most of the raw baseline.",
    columns: { held: 'Bytes while held', released: 'Bytes after release' },
    budgetMs: 18_000,
    fixedSize: true,
    run: measureHeap,
  },
  {
    name: 'footprint',
    title: 'Storage, heap and connections of one process',
    note: 'Stored bytes are the growth of `used_memory` on Redis, and of tables and indexes elsewhere. Names have about 16 characters, and queues have 50 waiters. A released name is measured right after release, without dead rows; it occupies that space only while its fencing token is retained. Cluster figures include one key per hash slot in use, so they fall with more names.',
    columns: {
      serverPerLock: 'Stored bytes per held lock',
      serverPerWaiter: 'Stored bytes per waiter',
      serverPerName: 'Stored bytes per released name',
      heapPerWaiter: 'Heap bytes per waiter',
      connections: 'Connections per busy process',
      connectionsWaiting: 'Connections with waiters',
    },
    budgetMs: 40_000,
    fixedSize: true,
    async run(context) {
      const series = []
      for (const engine of ['redis', 'cluster', 'postgres', 'sqlite']) {
        series.push(
          await sampleEngine(context, { engine, ttlMs }, (workers, backend) =>
            measureFootprint(context, workers, backend),
          ),
        )
      }
      return series
    },
  },
]
