import { setTimeout as sleep } from 'node:timers/promises'
import { connectIoredis } from '../contenders/raw.mjs'
import { now } from '../suite/overlap.mjs'

/** @param {import('./main.mjs').Worker} worker */
export function latencyTasks({ open, prefix }) {
  let locks
  let probe
  let hold
  const acquire = async (lock) => ({ grant: await lock.acquire(), from: now() })
  return {
    /** Opens two clients, the first of which holds the lock. */
    async connectPair({ url }) {
      const name = `${prefix}pair`
      const clients = [await open({ url }), await open({ url })]
      await clients[0].create?.(name)
      locks = clients.map((client) => client.lock(name))
      hold = await acquire(locks[0])
      probe = (await connectIoredis(url)).client
      await probe.ping()
    },

    /** Times one handoff, from the call that releases to the other client's grant. */
    async handOff({ waitMs }) {
      const pingedAt = now()
      await probe.ping()
      const roundTrip = now() - pingedAt
      const waiting = acquire(locks[1])
      await sleep(waitMs)
      const releasedAt = now()
      const [next] = await Promise.all([waiting, locks[0].release(hold.grant)])
      const holds = [hold.from, releasedAt, hold.grant?.fence, next.from, now(), next.grant?.fence]
      hold = next
      locks.reverse()
      const gap = next.from - releasedAt
      return { holds, ms: gap / 1e6, roundTrips: gap / roundTrip }
    },
  }
}
