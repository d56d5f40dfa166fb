import { now } from '../history.ts'
import type { Client } from '../worker/client.ts'
import { SHORT_TTLS_MS, type Workload } from '../workload.ts'
import { type Job, jobError, recorded, retryOptions, watchReports } from './schedule.ts'
import { checkRows, type Listed, type RowOptions } from './schedule-lists.ts'
import { drawRows, isOn, phaseAt, type ScriptedRow, timingOf } from './schedule-table.ts'

interface Options extends RowOptions {
  readonly concurrency: number
  readonly isShared: true
}

/** `scheduleEach` on rows that are added, edited, switched off and on, and deleted. */
export const workload: Workload<Options> = {
  needs: 'records',

  draw: (random) => ({
    ttlMs: random.pick(SHORT_TTLS_MS),
    retries: random.pick([0, 3]),
    refreshMs: random.pick([300, 1000, 1000]),
    concurrency: random.pick([1, 5]),
    rows: drawRows(random),
    isShared: true,
  }),

  async run(client, { ttlMs, retries, refreshMs, concurrency, rows }) {
    if (client.stopping.aborted) return
    const { id: family, random } = client
    const options = { ttlMs, ...retryOptions(retries), catchUp: true }
    const job: Job = async (work) => {
      await work(random.chance(0.03) ? 3000 : random.between(0, 100))
      if (random.chance(0.1)) throw jobError(client)
    }
    const { scheduleEach } = client.load('holdfast/schedule')
    client.note('started', {})
    const each = { refreshMs, concurrency, list: () => list(client, rows), onError: () => {} }
    client.schedules.push(
      scheduleEach(client.holdfast, family, { ...options, ...each }, (context) =>
        recorded(client, `${family}:${context.row.id}`, options, job)(context),
      ),
    )
    await watchReports(client)
  },

  check: checkRows,
}

/** A query that at times fails, or replies so late that other processes have newer rows. */
async function list(client: Client, rows: readonly ScriptedRow[]): Promise<{ id: string }[]> {
  const { random } = client
  const readAt = now()
  await client.sleep(random.between(0, random.chance(0.05) ? 2500 : 30))
  if (random.chance(0.03)) throw new Error('The query failed.')
  client.note('listed', { readAt } satisfies Listed)
  return rows.flatMap((row) => {
    const { state } = phaseAt(row, readAt)
    if (state === 'deleted') return []
    return { id: row.id, ...(isOn(state) ? timingOf(state) : { cron: null }) }
  })
}
