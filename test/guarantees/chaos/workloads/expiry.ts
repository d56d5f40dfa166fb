import type { Workload } from '../workload.ts'

/** Each holder works until its lease expires, so every waiter is granted the lock at an expiry. */
export const workload: Workload = {
  draw: (random) => ({ ttlMs: random.pick([600, 1200]), isShared: true }),

  run(client, { ttlMs }) {
    const terms = { ttlMs, renew: false }
    const mutex = client.holdfast.mutex(client.id, terms)
    const overstay = (): Promise<void> =>
      client.call('run', client.id, (call) =>
        mutex.run((lease) => call.hold(lease, terms, 3 * ttlMs), { timeoutMs: 15_000 }),
      )
    return client.repeat(overstay)
  },
}
