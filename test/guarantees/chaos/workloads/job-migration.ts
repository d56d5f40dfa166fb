import type { WithOncePer } from '../../../package/released/once-per.ts'
import { groupBy, isFaulted } from '../queries.ts'
import type { Workload } from '../workload.ts'
import { scheduleJob } from './schedule.ts'

const PERIOD_MS = 4000

/** Deployments move one job back and forth between 0.12.0's `oncePer` and `schedule`. */
export const workload: Workload = {
  needs: 'records',

  draw: () => ({ ttlMs: 3000, isShared: true }),

  async run(client, { ttlMs }) {
    const name = `${client.id}:job`
    const { oncePer } = client.load('holdfast') as Partial<WithOncePer>
    if (oncePer === undefined) {
      return scheduleJob(client, name, { everyMs: PERIOD_MS, ttlMs }, (work) => work(10))
    }
    const mutex = client.holdfast.mutex(name, { ttlMs })
    const cron = async (): Promise<void> => {
      const tick = Math.ceil(client.wallMs / PERIOD_MS) * PERIOD_MS
      await client.sleep(tick - client.wallMs + client.random.between(5, 300))
      if (client.stopping.aborted) return
      const runOnce: Parameters<typeof client.call>[2] = async (call) =>
        (await oncePer(mutex, PERIOD_MS, (lease) => call.hold(lease, { ttlMs }, 10))).ran
      await client.call('oncePer', name, runOnce, { tick })
    }
    return await client.repeat(cron, { pauseMs: 0 })
  },

  *check(history, id) {
    const runs = history.leases.filter(({ operation }) => operation.workload === id)
    const byTick = groupBy(runs, ({ operation }) => (operation.input as { tick: number }).tick)
    for (const [tick, [first, second]] of byTick) {
      if (first === undefined || second === undefined) continue
      const span = { from: tick - history.epochMs, to: second.from }
      // As documented, `oncePer` runs the job anyway if it is late or cannot read the history.
      const isSlow =
        span.to - second.operation.invokedAt > 1000 || span.to - span.from > PERIOD_MS / 2
      const isExempt = isSlow || isFaulted(history, span, second.operation)
      const message = `tick ${tick} ran in ${first.operation.id} and in ${second.operation.id}`
      yield { check: 'repeat', message, lock: first.lock, isExempt, ...span }
    }
  },
}
