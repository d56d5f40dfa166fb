import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { queued } from './contended.mjs'

/**
 * Calls `work` for each number below `count`, with 64 calls in flight.
 * @param {number} count
 * @param {(index: number) => Promise<unknown>} work
 */
async function inParallel(count, work) {
  let next = 0
  const loop = async () => {
    for (let calls = 1; next < count; calls++) {
      await work(next++)
      // An in-process engine would otherwise starve the timers.
      if (calls % 16 === 0) await nextTurn()
    }
  }
  await Promise.all(Array.from({ length: 64 }, loop))
}

/**
 * Tasks with many locks or callers in one process.
 * @param {import('./main.mjs').Worker} worker
 */
export function capacityTasks({ client, prefix }) {
  const { holdfast } = client
  const nameOf = (number) => `${prefix}order:${number}`
  let names = 0
  let held = []

  return {
    /** Acquires new names until the process holds `locks`. */
    hold: ({ locks }) =>
      inParallel(locks - held.length, async () => {
        const lock = client.lock(nameOf(names++))
        const grant = await lock.acquire()
        held.push({ lock, grant })
      }),

    async releaseAll() {
      await inParallel(held.length, (index) => held[index].lock.release(held[index].grant))
      held = []
    },

    useOnce: ({ locks }) =>
      inParallel(locks, async () => {
        const lock = client.lock(nameOf(names++))
        await lock.release(await lock.acquire())
      }),

    async addWaiters({ locks, waitersPerLock }) {
      const contended = held.slice(0, locks)
      for (const { lock } of contended) {
        for (let waiter = 0; waiter < waitersPerLock; waiter++) void lock.acquire()
      }
      for (const { grant } of contended) await queued(holdfast, grant.name, waitersPerLock)
    },

    async heap() {
      const { collect } = await import('./collect.mjs')
      for (let pass = 0; pass < 2; pass++) {
        await sleep(10)
        collect()
      }
      return { bytes: process.memoryUsage().heapUsed }
    },

    /** Calls `run` on one mutex for all callers in one tick, while holding an unrelated lease. */
    async burst({ callers, limitMs }) {
      const unrelated = await holdfast.mutex(`${prefix}unrelated`).acquire()
      const mutex = holdfast.mutex(`${prefix}burst`)
      const counts = { operations: 0, rejected: 0, outOfOrder: 0 }
      const holds = []
      let previous = -1
      const calls = Array.from({ length: callers }, (_, call) =>
        mutex
          .run(({ fence }) => {
            if (call < previous) counts.outOfOrder += 1
            previous = call
            holds.push(holds.length, holds.length, fence)
          })
          .then(
            () => counts.operations++,
            () => counts.rejected++,
          ),
      )
      await Promise.race([Promise.all(calls), sleep(limitMs)])
      return {
        ...counts,
        holds,
        unrelatedLease: unrelated.held ? 'kept' : 'lost',
        peakRssMib: process.resourceUsage().maxRSS / 1024,
      }
    },
  }
}
