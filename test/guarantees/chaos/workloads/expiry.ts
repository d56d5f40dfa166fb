import type { Workload } from '../workload.ts'

/**
 * Each holder works until its lease expires, so every waiter is granted the lock at an expiry. Some
 * combine it with a lock that stays valid, so that their lease loses only one of its locks.
 */
export const workload: Workload = {
  draw: (random) => ({ ttlMs: random.pick([600, 1200]), isShared: true }),

  run(client, { ttlMs }) {
    const { holdfast, id, random, settings } = client
    const terms = { ttlMs, renew: false }
    const waiting = { timeoutMs: 15_000 }
    const mutex = holdfast.mutex(id, terms)
    const all = holdfast.all([mutex, holdfast.mutex(`${id}:${settings.id}`, { ttlMs: 10_000 })])
    const overstay = (): Promise<void> =>
      random.chance(0.3)
        ? client.call('all.run', id, (call) =>
            all.run((lease) => call.hold(lease, terms, 3 * ttlMs), waiting),
          )
        : client.call('run', id, (call) =>
            mutex.run((lease) => call.hold(lease, terms, 3 * ttlMs), waiting),
          )
    return client.repeat(overstay)
  },
}
