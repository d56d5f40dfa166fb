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
export function capacityTasks({ client, open, prefix }) {
  const { holdfast } = client
  const nameOf = (number) => `${prefix}order:${number}`
  let names = 0
  let held = []

  /** Acquires new names until the process holds `locks`. */
  const hold = ({ locks }) =>
    inParallel(locks - held.length, async () => {
      const lock = client.lock(nameOf(names++))
      const grant = await lock.acquire()
      held.push({ lock, grant })
    })

  return {
    hold,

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

    /** Holds `locks` for `holdMs`, and reports the first failure. */
    async sustain({ locks, holdMs, limitMs }) {
      const lost = new Promise((resolve) => holdfast.on('lost', () => resolve('leases lost')))
      const failure =
        (await Promise.race([
          hold({ locks }).catch((error) => error.name),
          lost,
          sleep(limitMs, `not acquired within ${limitMs / 1000} s`),
        ])) ?? (await Promise.race([lost, sleep(holdMs)]))
      return {
        failure: failure ?? (held.every(({ grant }) => grant.held) ? undefined : 'leases lost'),
      }
    },

    /** Closes the instance, and counts the locks that a second instance cannot acquire. */
    async close() {
      const startedAt = performance.now()
      await holdfast.close()
      const ms = performance.now() - startedAt
      const observer = (await open()).holdfast
      let stillHeld = 0
      await inParallel(names, async (index) => {
        if (!(await observer.mutex(nameOf(index)).tryAcquire())) stillHeld += 1
      })
      return { ms, stillHeld }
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
