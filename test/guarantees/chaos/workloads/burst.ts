import { SHORT_TTLS_MS, type Workload } from '../workload.ts'

/** Many different mutexes in one tick, which engines send in batches. They do not wait for a pause. */
export const workload: Workload = {
  draw: (random) => ({ ttlMs: random.pick(SHORT_TTLS_MS) }),

  run(client, { ttlMs }) {
    const { holdfast, random } = client
    const names = Array.from({ length: 30 }, (_, index) => `${client.id}:${index}`)
    const attempt = (name: string): Promise<void> =>
      client.call('try at once', name, async (call) => {
        const workMs = random.between(0, 400)
        const mutex = holdfast.mutex(name, { ttlMs })
        const outcome = await mutex.tryRun((lease) => call.hold(lease, { ttlMs }, workMs), {
          timeoutMs: 0,
        })
        return outcome.ran || call.refuse(outcome.reason)
      })
    const burst = (): Promise<unknown> =>
      Promise.all(random.shuffle(names).slice(0, random.integer(1, 12)).map(attempt))
    return client.repeat(burst, { pauseMs: 2500 })
  },
}
