import { setMaxListeners } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { now } from '../suite/overlap.mjs'
import { queued } from './contended.mjs'

/**
 * The steps that measure one of Holdfast's queues, in the order in which they are called.
 * @param {import('./main.mjs').Worker} worker
 */
export function queueTasks({ client: { holdfast }, prefix, index }) {
  let queue

  async function rejoinUntilStopped({ mutex, stop: { signal }, holds, errors }) {
    try {
      while (!signal.aborted) {
        const lease = await mutex.acquire({ signal })
        holds.push(now(), now(), lease.fence)
        await lease.release()
      }
    } catch (error) {
      if (!signal.aborted) errors.push(error)
    }
  }

  return {
    /** Stops the previous queue's callers, and waits until the server has removed them. */
    async closeQueue() {
      queue?.stop.abort()
      await queue?.mutex.run(() => {}, { throughOutages: true })
    },

    /** The first process acquires a new lock. */
    async openQueue({ length }) {
      const mutex = holdfast.mutex(`${prefix}queue:${length}`)
      const lease = index === 0 ? await mutex.acquire() : undefined
      queue = { mutex, lease, stop: new AbortController(), holds: [], errors: [] }
      setMaxListeners(0, queue.stop.signal)
    },

    /** Adds the callers one by one, so that the processes alternate in the queue. */
    async fillQueue({ callers }) {
      for (let caller = 0; caller < callers; caller++) {
        void rejoinUntilStopped(queue)
        await sleep(10)
      }
    },

    async timeRenewals({ length, renewals }) {
      const { lease } = queue
      if (!lease) return {}
      const waiting = await queued(holdfast, lease.name, length)
      const timesMs = []
      while (timesMs.length < renewals && lease.held) {
        // Spreads the samples over the waiters' polling cycle.
        await sleep(30)
        const startedAt = performance.now()
        await lease.renew().catch((error) => queue.errors.push(error))
        timesMs.push(performance.now() - startedAt)
      }
      return { waiting, timesMs, isHeld: lease.held }
    },

    /** Releases the lock, and reports the holds that follow. */
    async runQueue({ durationMs }) {
      queue.lease?.release().catch((error) => queue.errors.push(error))
      await sleep(durationMs)
      return { holds: queue.holds, failed: queue.errors.length }
    },
  }
}
