import { SLOTS } from '../plan.ts'
import type { Workload } from '../workload.ts'

/**
 * A holder keeps its lease through every fault, until it loses it or shuts down, while a rival in
 * another process waits. Whenever the engine forgets the lease, the rival is there to take it.
 */
export const workload: Workload = {
  instances: 2,

  draw(random, { index, pause }) {
    // On PostgreSQL, a longer TTL would prolong the pause of every other workload.
    const others = pause === 'longest TTL' ? [3000] : [3000, 15_000]
    return { ttlMs: index === 0 ? 10_000 : random.pick(others), isShared: true }
  },

  async run(client, { ttlMs }) {
    const compete = (slot: number): Promise<void> => {
      const name = `${client.id}:${slot % SLOTS}`
      const hold = (): Promise<void> =>
        client.call('run', name, (call) => {
          call.progress = 'holding'
          return client.holdfast
            .mutex(name, { ttlMs })
            .run((lease) => call.hold(lease, { ttlMs }, Number.POSITIVE_INFINITY), {
              timeoutMs: 20_000,
            })
        })
      return client.repeat(hold, { pauseMs: 100 })
    }
    const { slot } = client.settings
    // The delay gives each process a lock of its own at first.
    await Promise.all([compete(slot), client.sleep(2000).then(() => compete(slot + 1))])
  },
}
