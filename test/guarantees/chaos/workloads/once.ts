import { now } from '../history.ts'
import { groupBy, operationsOf } from '../queries.ts'
import { SHORT_TTLS_MS, type Workload } from '../workload.ts'

/** Requests with recent idempotency keys. The result names the operation that did the work. */
export const workload: Workload = {
  needs: 'records',

  draw: (random) => ({ ttlMs: random.pick(SHORT_TTLS_MS) }),

  run(client, { ttlMs }) {
    const { holdfast, random } = client
    const request = (): Promise<void> => {
      const age = random.chance(0.7) ? random.integer(0, 1) : random.integer(0, 40)
      const key = `${client.id}:${Math.floor(now() / 1000) - age}`
      const terms = { ttlMs, maxHoldMs: 5000 }
      return client.call('once', key, (call) =>
        holdfast.once(
          key,
          async (lease) => {
            const isHeld = await call.hold(lease, terms, client.workMs(ttlMs))
            if (isHeld && random.chance(0.9)) return call.id
            throw Object.assign(new Error('The work failed.'), { code: 'WORK_FAILED' })
          },
          { ...terms, timeoutMs: 15_000, keepMs: 3_600_000 },
        ),
      )
    }
    return client.repeat(request, { tasks: 2, pauseMs: 2000 })
  },

  *check(history, id) {
    const runs = groupBy(history.leases, ({ lock }) => lock)
    const replies = operationsOf(history, id).filter(({ output }) => output !== undefined)
    for (const [lock, all] of groupBy(replies, (reply) => reply.lock)) {
      const first = all.reduce((a, b) => (b.endedAt! < a.endedAt! ? b : a))
      const source = runs.get(lock)?.find(({ operation }) => operation.id === first.output)
      const from = source?.operation.invokedAt ?? first.invokedAt
      if (source === undefined || source.operation.error?.code === 'WORK_FAILED') {
        const message = `${first.id} got a result that no work returned`
        yield { check: 'false report', message, lock, from, to: first.endedAt! }
      }
      for (const { id: other, output, endedAt = 0 } of all) {
        if (output === first.output) continue
        const message = `${first.id} and ${other} got different results`
        yield { check: 'repeat', message, lock, from, to: endedAt }
      }
      for (const run of runs.get(lock) ?? []) {
        if (run.from < first.endedAt!) continue
        const message = `${run.operation.id} ran after ${first.id} had got the result`
        yield { check: 'repeat', message, lock, from, to: run.from }
      }
    }
  },
}
