import { HOLDFAST } from '../contenders/holdfast.mjs'
import { findContender } from '../contenders/index.mjs'
import { formatValue } from '../report/format.mjs'
import { backends } from '../suite/backends.mjs'
import { checkHolds } from '../suite/overlap.mjs'
import { Workers } from '../suite/workers.mjs'

/** @import { Context } from '../suite/context.mjs' */

/**
 * Takes one sample of the current build, in a new process on a new backend.
 * @param {Context} context
 * @param {{ engine: string, ttlMs?: number, heapMb?: number }} options
 * @param {(workers: Workers, backend: object) => Promise<object>} measure
 * @returns {Promise<import('../suite/entries.mjs').Series>}
 */
export function sampleEngine(context, { engine, ...options }, measure) {
  const { label, start } = backends[engine]
  const contender = findContender(engine, HOLDFAST)
  context.log(label)
  return context.scoped(async (scope) => {
    const backend = await start(scope)
    const workers = await Workers.start(scope, backend, contender, options)
    return { contender, workload: label, samples: [await measure(workers, backend)] }
  })
}

/** @returns {import('./index.mjs').Scenario} */
function burst(engine, largest, budgetMs) {
  const limitMs = 60_000
  return {
    name: `${engine}-burst`,
    title: `${backends[engine].label}: simultaneous \`run\` calls on one mutex, from one process`,
    note: `Calls that have not finished after ${limitMs / 1000} seconds are not counted as served.`,
    columns: {
      operations: 'Served',
      rejected: 'Rejected',
      outOfOrder: 'Out of order',
      ms: 'Total ms',
      clientCpuUs: 'Client CPU µs',
      peakRssMib: 'Peak RSS MiB',
      unrelatedLease: 'Unrelated lease',
    },
    budgetMs,
    fixedSize: true,
    async run(context) {
      const series = []
      for (const callers of [context.scaled(largest / 10), context.scaled(largest)]) {
        const sampled = await sampleEngine(context, { engine }, async (workers) => {
          await workers.pin()
          const { reports, clientCpuUs } = await workers.measure('burst', {
            callers,
            limitMs: context.limit(limitMs),
          })
          checkHolds(HOLDFAST, reports)
          return { ...reports[0], clientCpuUs }
        })
        series.push({ ...sampled, workload: `${formatValue(callers)} calls` })
      }
      return series
    },
  }
}

/** Each list runs in one process. The next list is tried only if no step succeeded. */
const HELD_STEPS = [[100_000, 200_000], [30_000], [10_000]]

/**
 * @param {Context} context
 * @param {Workers} workers
 * @param {number} locks
 * @returns {Promise<string | undefined>} Why the process could not keep that many locks.
 */
async function tryToKeep(context, workers, locks) {
  try {
    const [{ failure }] = await workers.run('sustain', {
      locks,
      holdMs: context.scaled(11_000),
      limitMs: context.limit(20_000),
    })
    return failure
  } catch (error) {
    if (error.message.includes('heap out of memory')) return 'out of memory'
    throw error
  }
}

/** @param {Context} context */
async function findHeldLimit(context, engine) {
  const sample = { kept: 0, failure: 'none' }
  let series
  for (const steps of HELD_STEPS) {
    series = await sampleEngine(context, { engine, heapMb: 512 }, async (workers) => {
      for (const locks of steps.map((step) => context.scaled(step))) {
        const failure = await tryToKeep(context, workers, locks)
        if (failure) return Object.assign(sample, { failure: `${formatValue(locks)}: ${failure}` })
        sample.kept = locks
      }
      return sample
    })
    if (sample.kept > 0) break
  }
  return series
}

/** @type {import('./index.mjs').Scenario[]} */
export const capacityScenarios = [
  burst('redis', 20_000, 22_000),
  burst('postgres', 10_000, 18_000),
  burst('sqlite', 10_000, 3000),
  {
    name: 'held-locks',
    title: 'Locks that one process keeps in a 512 MB heap',
    note: 'In a full run, a step succeeds if no lease is lost in 11 seconds, with the default TTL of 10 seconds. The steps are 100,000 and 200,000 locks, or else 30,000 and 10,000, so each figure is a lower bound.',
    columns: { kept: 'Locks kept', failure: 'Failed step' },
    budgetMs: 140_000,
    fixedSize: true,
    async run(context) {
      const series = []
      // Engines without a server need only one core each.
      for (const engines of [['redis'], ['postgres'], ['quorum'], ['sqlite', 'memory']]) {
        series.push(...(await Promise.all(engines.map((engine) => findHeldLimit(context, engine)))))
      }
      return series
    },
  },
  {
    name: 'close',
    title: '`close()` with many held locks',
    columns: { locks: 'Held before', stillHeld: 'Held after', ms: 'Total ms' },
    budgetMs: 9000,
    fixedSize: true,
    async run(context) {
      const locks = context.scaled(10_000)
      const series = []
      for (const engine of ['redis', 'postgres', 'sqlite']) {
        // With a short TTL, an expired lease would count as released.
        const sampled = await sampleEngine(context, { engine, ttlMs: 60_000 }, async (workers) => {
          await workers.run('hold', { locks })
          const [report] = await workers.run('close')
          return { ...report, locks }
        })
        series.push(sampled)
      }
      return series
    },
  },
]
