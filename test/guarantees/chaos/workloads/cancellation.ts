import type { Workload } from '../workload.ts'

/** Most waiters give up while the lock is still held, and often another waiter is behind them. */
export const workload: Workload = {
  draw: () => ({ ttlMs: 3000, isShared: true }),

  run(client, { ttlMs }) {
    const { holdfast, random } = client
    const mutex = holdfast.mutex(client.id, { ttlMs })
    const attempt = (): Promise<void> =>
      client.call('acquire', client.id, async (call) => {
        const signal = AbortSignal.timeout(random.chance(0.25) ? 15_000 : random.integer(100, 1000))
        const lease = await mutex.acquire({ signal }).catch((error: unknown) => {
          if (error !== signal.reason) throw error
        })
        if (lease === undefined) return call.refuse('cancelled')
        await call.hold(lease, { ttlMs }, random.between(500, 1500))
        return (await lease.release()) ? 'released' : 'ended'
      })
    return client.repeat(attempt)
  },
}
