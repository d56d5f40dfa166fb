import { setImmediate as nextTurn } from 'node:timers/promises'
import { now } from '../history.ts'
import type { Client } from '../worker/client.ts'
import type { Workload } from '../workload.ts'
import { scheduleJob, watchReports } from './schedule.ts'
import { checkTicks, deployedTimetable } from './schedule-ticks.ts'

const PERIOD_MS = 1000

/**
 * Short-lived instances close while they claim a tick. That takes a few milliseconds, which the
 * shutdown of a whole process would rarely hit.
 */
export const workload: Workload = {
  needs: 'records',

  draw: () => ({ ttlMs: 3000, isShared: true }),

  run(client, { ttlMs }) {
    const claim = { durationMs: 0 }
    const instances = client.repeat(() => runInstance(client, ttlMs, claim), { pauseMs: 2000 })
    return Promise.all([instances, watchReports(client)])
  },

  check: (history, id, { ttlMs }) =>
    checkTicks(history, id, { ttlMs, retries: 0 }, () => deployedTimetable(history, [PERIOD_MS])),
}

/** `claim` has the time from the grant to the start of the job, as it was last measured. */
async function runInstance(
  client: Client,
  ttlMs: number,
  claim: { durationMs: number },
): Promise<void> {
  const { random, settings } = client
  const { connect } = client.load('holdfast')
  const holdfast = await connect(settings.applicationUrl, settings.plan.options).catch(() => {})
  if (holdfast === undefined) return
  const name = `${client.id}:slot${settings.slot}`
  const ended = new AbortController()
  let grantedAt = 0
  const closeAt = async (at: number): Promise<void> => {
    // Timers are too coarse.
    while (now() < at) await nextTurn()
    ended.abort()
  }
  holdfast.on('lost', ({ lease, error }) =>
    client.note('lost', { fence: lease.fence, reason: error.reason }),
  )
  holdfast.on('granted', ({ lease }) => {
    if (lease.name !== name) return
    grantedAt = now()
    // Storing the claim is the last of three round trips.
    const delayMs = Math.min(claim.durationMs, 100) * random.between(0.6, 1)
    if (delayMs > 0 && random.chance(0.6)) void closeAt(grantedAt + delayMs)
  })
  const job: Parameters<typeof scheduleJob>[3] = (work) => {
    claim.durationMs = now() - grantedAt
    return work(10)
  }
  scheduleJob(client, name, { everyMs: PERIOD_MS, ttlMs }, job, holdfast)
  await client.sleep(600_000, ended.signal)
  await holdfast.close()
}
