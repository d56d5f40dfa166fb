import { setTimeout as sleep } from 'node:timers/promises'
import { HOLDFAST } from '../contenders/holdfast.mjs'
import { LOCAL_QUEUE } from '../contenders/raw.mjs'
import { formatValue } from '../report/format.mjs'
import { backends } from '../suite/backends.mjs'
import { checkHolds, handoffGapsUs } from '../suite/overlap.mjs'
import { median, sum } from '../suite/statistics.mjs'
import { Workers } from '../suite/workers.mjs'
import { warmUp } from './handoff.mjs'

/** @import { Context } from '../suite/context.mjs' */

/** MariaDB runs the same statements as MySQL. */
export const QUEUE_ENGINES = ['mysql', 'mongodb']

/** The last one, with its holder, is just within the engine kit's limit. */
export const QUEUE_LENGTHS = [10, 100, 1990]

/** @param {number} length */
export const waitersLabel = (length) => `${formatValue(length)} waiters`

const COLUMNS = { perSecond: 'Grants/s', clientCpuUs: 'Client CPU µs', commands: 'Commands' }

/**
 * @param {Workers} workers
 * @param {number} callers
 */
async function drain(workers, callers) {
  const { name, kind } = workers.contender
  const sample = await workers.measure('drain', {
    callers,
    limitMs: kind === 'peer' ? 2500 : 60_000,
  })
  checkHolds(name, sample.reports)
  if (kind !== 'peer' && sample.operations < callers) {
    throw new Error(`${name} served only ${sample.operations} of ${callers} callers.`)
  }
  return sample
}

/** @param {Context} context */
async function measureWaiters(context) {
  const backend = await backends.redis.start(context)
  const start = async (scope, contender) => {
    const workers = await Workers.start(scope, backend, contender)
    await warmUp(workers, context.scaled(600))
    await workers.pin()
    return workers
  }
  const cases = []
  for (const contender of context.select('redis', [
    LOCAL_QUEUE,
    HOLDFAST,
    'Holdfast, handover',
    'redlock 5 beta',
    'redis-semaphore',
  ])) {
    cases.push({
      contender,
      workers: contender.kind !== 'peer' && (await start(context, contender)),
    })
  }
  return await context.interleave(cases, { rounds: 8, peerStride: 8 }, ({ contender, workers }) =>
    // Unserved callers keep polling, so their process must end with the round.
    context.scoped(async (scope) => await drain(workers || (await start(scope, contender)), 1000)),
  )
}

/** An instance keeps its waiters beyond the first 1,000 in memory, so one process is not enough. */
const QUEUE_PROCESSES = 10

const STEP_LIMIT_MS = 25_000
const TIMED_OUT = { waiting: 'timed out' }

/**
 * Fills the queue behind a holder, times its renewals, and then times the handoffs.
 * @param {Context} context
 * @param {Workers} workers
 * @param {number} length
 */
async function sampleQueue(context, workers, length) {
  await workers.run('closeQueue')
  await workers.run('openQueue', { length })
  await workers.run('fillQueue', { callers: length / QUEUE_PROCESSES })
  const renewals = context.scaled(20)
  const [{ waiting, timesMs, isHeld }] = await workers.run('timeRenewals', { length, renewals })
  const reports = await workers.run('runQueue', {
    durationMs: Math.max(1000, context.scaled(2000)),
  })
  const holds = checkHolds(workers.contender.name, reports)
  return {
    waiting,
    renewalMs: isHeld ? median(timesMs) : 'lease lost',
    handoffMs: median(handoffGapsUs(holds)) / 1000,
    failed: sum(reports.map(({ failed }) => failed)),
  }
}

/**
 * @param {Context} context
 * @param {import('../contenders/index.mjs').Engine} engine
 */
async function measureGrowth(context, engine) {
  const backend = await backends[engine].start(context)
  const series = []
  for (const contender of context.select(engine, [HOLDFAST])) {
    await context.scoped(async (scope) => {
      const workers = await Workers.start(scope, backend, contender, { processes: QUEUE_PROCESSES })
      await warmUp(workers, context.scaled(1500))
      await workers.pin()
      for (const length of QUEUE_LENGTHS) {
        const workload = waitersLabel(length)
        context.log(workload)
        // A queue that is too long for the machine is a result, and must not cost the shorter ones.
        const sample = await Promise.race([
          sampleQueue(context, workers, length),
          sleep(context.limit(STEP_LIMIT_MS), TIMED_OUT, { ref: false }),
        ])
        series.push({ contender, workload, samples: [sample] })
        if (sample === TIMED_OUT) break
      }
    })
  }
  return series
}

/**
 * @param {import('../contenders/index.mjs').Engine} engine
 * @returns {import('./index.mjs').Scenario}
 */
export function queueGrowth(engine) {
  return {
    name: `${engine}-queue`,
    title: `${backends[engine].label}: renewal and handoff time by queue length`,
    columns: {
      waiting: 'Queued',
      renewalMs: 'Renewal ms',
      handoffMs: 'Handoff ms',
      failed: 'Failed calls',
    },
    budgetMs: 35_000,
    fixedSize: true,
    run: (context) => measureGrowth(context, engine),
  }
}

/** @type {import('./index.mjs').Scenario[]} */
export const queueScenarios = [
  {
    name: 'waiters-1000',
    title: 'Redis: 1,000 callers in one process each hold one mutex once',
    note: 'Polling libraries are stopped after 2.5 seconds.',
    baseline: LOCAL_QUEUE,
    columns: { ...COLUMNS, operations: 'Served' },
    quick: true,
    budgetMs: 17_000,
    run: measureWaiters,
  },
]
