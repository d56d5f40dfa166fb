import type { JobReport, JobRun } from 'holdfast'
import { type History, now, type Span } from '../history.ts'
import {
  intersects,
  isImpaired,
  MIN_PAUSE_MS,
  notesOf,
  operationsOf,
  spanOf,
  stalledMs,
  versionOf,
} from '../queries.ts'
import type { Violation } from '../violation.ts'
import type { Client } from '../worker/client.ts'
import type { Workload } from '../workload.ts'
import { checkFailures, controlsOf, sendControl } from './control-calls.ts'
import { scheduleJob } from './schedule.ts'
import type { Run } from './schedule-ticks.ts'

/** The default TTL, and no retries, so that only the operator repeats a tick. */
const TIMING = { everyMs: 4000, ttlMs: 10_000 }
const JOBS = 3

/** A run that `jobs()` called failed. The span is that of the call. */
interface Failure extends Span, Pick<JobRun, 'tick' | 'fence' | 'outcome'> {
  readonly name: string
}

/** Long runs that ignore their signal, and an operator who reruns whatever is reported as failed. */
export const workload: Workload = {
  needs: 'records',

  draw: () => ({ ttlMs: TIMING.ttlMs, isShared: true }),

  async run(client) {
    for (let index = 0; index < JOBS; index++) {
      scheduleJob(client, `${client.id}:${index}`, TIMING, async (work) => {
        const ms = client.random.between(1000, index === 0 ? 3000 : 20_000)
        await Promise.allSettled([work(ms), client.sleep(ms)])
        if (client.stopping.aborted || client.random.chance(0.2)) throw new Error('The job failed.')
      })
    }
    // An earlier release calls a live run interrupted during a recovery pause.
    if (client.settings.deployment.version !== 'current') return
    await client.repeat(() => rerunFailures(client), { pauseMs: 3000 })
  },

  *check(history, id) {
    const runs = operationsOf(history, id) as Run[]
    yield* checkFailures(history, controlsOf(history, id))
    for (const { data } of notesOf<Failure>(history, 'failure', id)) {
      const run = runs.find(({ lock, input }) => lock === data.name && input.fence === data.fence)
      if (run === undefined || !isLiveDuring(history, run, data)) continue
      const span = { from: run.invokedAt, to: data.to }
      const message = `${run.id} was reported as ${data.outcome} while it was running`
      const isExempt = wasOutOfReach(history, run, span)
      yield { check: 'live run', message, lock: run.lock, isExempt, ...span }
    }
    yield* checkLedger(history, runs)
  },
}

async function rerunFailures(client: Client): Promise<void> {
  const { holdfast } = client
  const from = now()
  const reports = await holdfast.jobs({ prefix: `${client.id}:` }).catch((): JobReport[] => [])
  const to = now()
  for (const { name, runs, failedTick } of reports) {
    const run = runs.find(({ tick }) => tick === failedTick)
    if (run === undefined || run.outcome === 'running' || run.returned) continue
    const { tick, fence, outcome } = run
    client.note('failure', { name, tick, fence, outcome, from, to } satisfies Failure)
    await sendControl(client, name, 'retry', () =>
      holdfast.runJob(name, { retryFailed: true, tick, timeoutMs: 0 }),
    )
  }
}

/** No attempt starts after another one at its tick has done the work, or is still doing it. */
function* checkLedger(history: History, runs: readonly Run[]): Iterable<Violation> {
  for (const { id, lock, input, invokedAt } of runs) {
    const done = runs.find(
      (run) =>
        run.lock === lock &&
        run.input.tick === input.tick &&
        run.invokedAt < invokedAt &&
        run.output === 'returned',
    )
    if (done === undefined) continue
    const span = { from: done.input.tick - history.epochMs, to: invokedAt }
    // An earlier release does not record that an interrupted run has returned.
    const isUnrecorded =
      versionOf(history, done.process) !== 'current' && lossOf(history, done) !== undefined
    const isExempt = isUnrecorded || wasOutOfReach(history, done, { ...span, from: done.invokedAt })
    const message = `${id} repeated tick ${input.tick}, which ${done.id} had done`
    yield { check: 'repeat', message, lock, isExempt, ...span }
  }
}

function isLiveDuring(history: History, run: Run, { from, to }: Span): boolean {
  return (
    run.invokedAt < from && to < spanOf(run).to && !isImpaired(history, run.process, { from, to })
  )
}

function lossOf({ leases }: History, run: Run): { at: number; reason: string } | undefined {
  return leases.find(({ operation }) => operation === run)?.loss
}

/**
 * Whether the run's process could not show that it was alive: it was stopped or cut off, or its
 * lease expired in an outage that no recovery pause followed.
 */
function wasOutOfReach(history: History, run: Run, span: Span): boolean {
  if (isImpaired(history, run.process, span)) return true
  if (stalledMs(history, span) > TIMING.ttlMs / 4) return true
  const isPaused = history.pauses.some((at) =>
    intersects({ from: at, to: at + MIN_PAUSE_MS }, span),
  )
  return !isPaused && lossOf(history, run)?.reason === 'expired'
}
