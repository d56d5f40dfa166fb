import { appendFileSync, existsSync, readFileSync } from 'node:fs'
import { now } from '../history.ts'
import { groupBy, notesOf, operationsOf, spanOf } from '../queries.ts'
import { SHORT_TTLS_MS, type Workload } from '../workload.ts'

interface Creation {
  readonly lock: string
  readonly value: string
  /** Whether the lease was still valid after the write. A late write can cause a second one. */
  readonly wasHeld: boolean
}

/** A cache in files, with a new key every second. */
export const workload: Workload = {
  draw: (random) => ({ ttlMs: random.pick(SHORT_TTLS_MS) }),

  run(client, { ttlMs }) {
    const lookUp = (): Promise<void> => {
      const lock = `${client.id}:${Math.floor(now() / 1000)}`
      const path = `${client.settings.folder}/${lock}.cache`
      return client.call('getOrCreate', lock, (call) =>
        client.holdfast.mutex(lock, { ttlMs }).getOrCreate(
          {
            get: () => (existsSync(path) && readFileSync(path, 'utf8').split(' ')[0]) || undefined,
            async create(lease) {
              await call.hold(lease, { ttlMs }, client.workMs(ttlMs))
              lease.assertHeld()
              appendFileSync(path, `${call.id} `)
              client.note('created', { lock, value: call.id, wasHeld: call.check(lease) })
              return call.id
            },
          },
          { timeoutMs: 15_000 },
        ),
      )
    }
    return client.repeat(lookUp, { tasks: 3, pauseMs: 2500 })
  },

  *check(history, id) {
    const created = groupBy(notesOf<Creation>(history, 'created', id), ({ data }) => data.lock)
    const leases = groupBy(history.leases, ({ lock }) => lock)
    for (const [lock, creations] of created) {
      const first = creations.find(({ data }) => data.wasHeld)
      const again = first && leases.get(lock)?.find(({ from }) => from > first.at)
      if (first === undefined || again === undefined) continue
      const message = `${again.operation.id} created a value that already existed`
      const from = Math.min(...(leases.get(lock) ?? []).map(({ operation }) => operation.invokedAt))
      yield { check: 'repeat', message, lock, from, to: again.from }
    }
    for (const operation of operationsOf<unknown, string>(history, id)) {
      const { lock, output } = operation
      if (!output || leases.get(lock)?.some((lease) => lease.operation.id === output)) continue
      const message = `${operation.id} returned a value of another key`
      yield { check: 'false report', message, lock, ...spanOf(operation) }
    }
  },
}
