import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { now } from '../suite/overlap.mjs'

/** Every 16th hold lasts one event loop turn, so that an overlap is long enough to detect. */
const YIELD_EVERY = 16

/** By then, a process has compiled its hot code and its CPU time per grant has levelled off. */
const WARM_UP_GRANTS = 4000

/** @param {import('./main.mjs').Worker} worker */
export async function contendedTasks({ client, open, prefix, index }) {
  const sharedName = `${prefix}shared`
  if (index === 0) await client.create?.(sharedName)
  let grants = 0
  let holds = []

  /** Acquires and releases once, and records the hold for the overlap check. */
  async function holdOnce(lock) {
    const grant = await lock.acquire()
    const from = now()
    if (++grants % YIELD_EVERY === 0) await nextTurn()
    holds.push(from, now(), grant?.fence ?? Number.NaN)
    await lock.release(grant)
  }

  async function record(work) {
    holds = []
    await work()
    return { holds: Float64Array.from(holds), operations: holds.length / 3 }
  }

  async function repeat(lock, end, maxGrants = Number.POSITIVE_INFINITY) {
    do await holdOnce(lock)
    while (now() < end && holds.length / 3 < maxGrants)
  }

  return {
    /** Competes with the other processes for the shared lock. */
    async contend({ durationMs }) {
      const startedAt = now()
      const end = startedAt + durationMs * 1e6
      return { startedAt, ...(await record(() => repeat(client.lock(sharedName), end))) }
    },

    /** Runs the waiting code, if possible on a private lock, so that processes run in parallel. */
    async warmUp({ durationMs, singleCaller }) {
      const lock = client.lock(singleCaller ? sharedName : `${prefix}warm-up:${index}`)
      const end = now() + durationMs * 1e6
      const callers = { length: singleCaller ? 1 : 2 }
      await Promise.all(Array.from(callers, () => repeat(lock, end, WARM_UP_GRANTS)))
    },

    /** Each caller holds the lock once. Those that are not served in time keep waiting. */
    drain({ callers, limitMs }) {
      const lock = client.lock(sharedName)
      return record(() =>
        Promise.race([
          sleep(limitMs),
          Promise.all(Array.from({ length: callers }, () => holdOnce(lock))),
        ]),
      )
    },

    observe: ({ durationMs }) => record(() => sleep(durationMs)),

    async holdShared() {
      if (index !== 0) return
      // Not every other library renews, so their leases have to outlast the scenario.
      const holder = client.holdfast ? client : await open({ ttlMs: 600_000 })
      await holder.lock(sharedName).acquire()
    },

    waitShared({ callers }) {
      if (index === 0) return
      const lock = client.lock(sharedName)
      for (let caller = 0; caller < callers; caller++) void holdOnce(lock)
    },
  }
}

/**
 * Resolves to the number of waiters when the lock's queue has `count` or stops growing.
 * @param {import('holdfast').Holdfast} holdfast
 * @param {string} name
 * @param {number} count
 */
export async function queued(holdfast, name, count) {
  for (let previous = -1; ; await sleep(500)) {
    const { waiting } = await holdfast.inspect(name)
    if (waiting >= count || (waiting > 0 && waiting === previous)) return waiting
    previous = waiting
  }
}
