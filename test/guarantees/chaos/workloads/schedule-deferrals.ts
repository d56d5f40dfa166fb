import { now } from '../history.ts'
import { SLOTS } from '../plan.ts'
import type { Client } from '../worker/client.ts'
import { SHORT_TTLS_MS, type Workload } from '../workload.ts'
import { isStored, sendControl } from './control-calls.ts'
import { checkDeferrals, type DeferralOptions, type Missing, rowsOf } from './deferral-checks.ts'
import {
  type Job,
  jobError,
  recorded,
  retryOptions,
  scheduleJob,
  watchReports,
} from './schedule.ts'

interface Options extends DeferralOptions {
  readonly concurrency: number
  readonly isShared: true
}

/** `scheduleEach` on steady rows, whose family is deferred for half of each cycle, and rerun. */
export const workload: Workload<Options> = {
  needs: 'records',

  draw: (random) => ({
    ttlMs: random.pick(SHORT_TTLS_MS),
    retries: random.pick([0, 3]),
    concurrency: random.pick([1, 5]),
    cycleMs: random.pick([16_000, 40_000, 40_000]),
    isShared: true,
  }),

  async run(client, { ttlMs, retries, concurrency, cycleMs }) {
    if (client.stopping.aborted) return
    const { id: family, random, holdfast } = client
    const rows = rowsOf(cycleMs)
    const options = { ttlMs, ...retryOptions(retries), catchUp: true }
    const job: Job = async (work) => {
      await work(random.between(0, 100))
      if (random.chance(0.25)) throw jobError(client)
    }
    const { scheduleEach } = client.load('holdfast/schedule')
    if (scheduleEach === undefined) {
      for (const { id, everyMs } of rows) {
        scheduleJob(client, `${family}:${id}`, { ...options, everyMs }, job)
      }
    } else {
      const list = (): typeof rows => {
        client.note('listed', {})
        return rows
      }
      const each = { ...options, refreshMs: 500, concurrency, list, onError: () => {} }
      client.schedules.push(
        scheduleEach(holdfast, family, each, (context) =>
          recorded(client, `${family}:${context.row.id}`, options, job)(context),
        ),
      )
    }
    await Promise.all([
      watchReports(client),
      operate(client, cycleMs),
      watchDeferral(client, cycleMs),
    ])
  },

  check: checkDeferrals,
}

/** Counts half cycles. An even one is deferred, and has the tick of the slow row in its middle. */
function phaseOf(client: Client, cycleMs: number): number {
  return Math.round(client.wallMs / (cycleMs / 2))
}

/** One process defers and reruns. All of them resume, because that one may have been killed. */
async function operate(client: Client, cycleMs: number): Promise<void> {
  const { id: family, holdfast, settings } = client
  const resume = () => sendControl(client, family, 'resume', () => holdfast.resumeFamily(family))
  const defer = () => sendControl(client, family, 'defer', () => holdfast.deferFamily(family))
  const retry = async (): Promise<{ status: string }> => {
    const { requested } = await holdfast.retryFamily(family, { since: 0 })
    return { status: `${requested} requested` }
  }
  let donePhase: number | undefined
  const step = async (): Promise<void> => {
    const phase = phaseOf(client, cycleMs)
    if (phase === donePhase) return
    if (phase % 2 === 1) {
      if (isStored(await resume())) donePhase = phase
    } else if ((phase / 2) % SLOTS === settings.slot && isStored(await defer())) {
      donePhase = phase
      await sendControl(client, family, 'retry', retry)
    }
  }
  await client.repeat(step, { pauseMs: 500 })
}

/** Notes when the engine lacks a deferral that it should have, although it could be stored. */
async function watchDeferral(client: Client, cycleMs: number): Promise<void> {
  const { holdfast } = client
  const name = `${client.id}:slow`
  const isDeferred = async (): Promise<boolean> => {
    const report = await holdfast.job(name)
    if (report) return report.deferredAt !== undefined
    // This costs more, but needs no history, which is restored later than a deferral.
    const { deferredFamilies = [] } = await holdfast.status({ prefix: `${client.id}:` })
    return deferredFamilies.length > 0
  }
  const step = async (): Promise<void> => {
    await client.sleep(1000)
    if (phaseOf(client, cycleMs) % 2 === 1) return
    const readAt = now()
    // A read that a fault has failed shows nothing.
    if (await isDeferred().catch(() => true)) return
    // This changes nothing, but needs the same lock as restoring the deferral does.
    const status = await sendControl(client, name, 'probe', () => holdfast.resumeJob(name))
    if (status) client.note('missing', { readAt } satisfies Missing)
  }
  await client.repeat(step, { pauseMs: 0 })
}
