import { now } from '../history.ts'
import { groupBy, notesOf, operationsOf } from '../queries.ts'
import { SHORT_TTLS_MS, type Workload } from '../workload.ts'

interface Stored {
  readonly lock: string
  readonly result?: string
  readonly error?: string
}

const MISSING = 'No result is stored.'

/** Requests with recent idempotency keys. The result names the operation that did the work. */
export const workload: Workload = {
  needs: 'records',

  draw: (random) => ({ ttlMs: random.pick(SHORT_TTLS_MS) }),

  run(client, { ttlMs }) {
    const { holdfast, random } = client
    const request = (key: string, workMs: number): Promise<void> => {
      const terms = { ttlMs, maxHoldMs: 5000 }
      return client.call('once', key, (call) =>
        holdfast.once(
          key,
          async (lease) => {
            const isHeld = await call.hold(lease, terms, workMs)
            if (isHeld && random.chance(0.9)) return call.id
            throw Object.assign(new Error('The work failed.'), { code: 'WORK_FAILED' })
          },
          { ...terms, timeoutMs: 15_000, keepMs: 3_600_000 },
        ),
      )
    }
    const shared = (): Promise<void> => {
      const age = random.chance(0.7) ? random.integer(0, 1) : random.integer(0, 40)
      return request(`${client.id}:${Math.floor(now() / 1000) - age}`, client.workMs(ttlMs))
    }
    let keys = 0
    // Some work is always in progress, so that every fault meets a result that is not stored yet.
    const own = async (): Promise<void> => {
      const key = `${client.id}:${client.settings.id}-${++keys}`
      await request(key, random.between(200, 800))
      if (!client.stopping.aborted) await request(key, 0)
    }
    return Promise.all([
      client.repeat(shared, { tasks: 2, pauseMs: 2000 }),
      client.repeat(own, { pauseMs: 20 }),
    ])
  },

  async readBack(holdfast, operations) {
    const work = (): Promise<string> => Promise.reject(new Error(MISSING))
    const read = (lock: string): Promise<Stored> =>
      holdfast.once(lock, work, { timeoutMs: 60_000 }).then(
        (result) => ({ lock, result }),
        (error: Error) => ({ lock, error: error.message }),
      )
    const keys = [...new Set(operations.map(({ lock }) => lock))]
    const readings: Stored[] = []
    while (keys.length > 0) readings.push(...(await Promise.all(keys.splice(0, 100).map(read))))
    return readings
  },

  *check(history, id) {
    const runs = groupBy(history.leases, ({ lock }) => lock)
    const replies = operationsOf(history, id).filter(({ output }) => output !== undefined)
    const readings = notesOf<Stored>(history, 'read back', id)
    for (const { data, at } of readings) {
      const { lock, result, error } = data
      const isKnown =
        error === MISSING || runs.get(lock)?.some(({ operation }) => operation.id === result)
      if (isKnown) continue
      const message = `was read back as ${result ?? error}`
      yield { check: error ? 'failure' : 'false report', message, lock, from: at, to: at }
    }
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
        // The reply that arrived later can have the result that was stored first, and then lost.
        const producedAt = all.find((reply) => reply.id === output)?.invokedAt ?? from
        yield { check: 'repeat', message, lock, from: Math.min(from, producedAt), to: endedAt }
      }
      for (const { data, at } of readings) {
        if (data.lock !== lock || data.result === first.output) continue
        const message = `${first.id} got a result that is not stored: ${data.result ?? data.error}`
        yield { check: 'omission', message, lock, from, to: at }
      }
      for (const run of runs.get(lock) ?? []) {
        if (run.from < first.endedAt!) continue
        const message = `${run.operation.id} ran after ${first.id} had got the result`
        yield { check: 'repeat', message, lock, from, to: run.from }
      }
    }
  },
}
