import { SHORT_TTLS_MS, type Workload } from '../workload.ts'

const CAPACITY = 4

/** More weighted calls than a semaphore can serve, so that one release grants several waiters. */
export const workload: Workload = {
  needs: 'permits',

  draw: (random) => ({ ttlMs: random.pick(SHORT_TTLS_MS) }),

  run(client, { ttlMs }) {
    const { holdfast, random } = client
    const semaphore = holdfast.semaphore(client.id, { capacity: CAPACITY, ttlMs })
    const attempt = (permits: number): Promise<void> =>
      client.call('semaphore.run', client.id, (call) => {
        const terms = { ttlMs, permits, capacity: CAPACITY }
        const workMs = random.between(20, 80)
        return semaphore.run((lease) => call.hold(lease, terms, workMs), {
          permits,
          timeoutMs: 15_000,
        })
      })
    const crowd = (): Promise<unknown> =>
      Promise.all(Array.from({ length: 5 }, () => attempt(random.integer(1, CAPACITY))))
    return client.repeat(crowd, { pauseMs: 5000 })
  },
}
