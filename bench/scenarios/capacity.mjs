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
 * @param {{ engine: string, ttlMs?: number }} options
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

const BURST_LIMIT_MS = 60_000

/** @type {import('./index.mjs').Scenario} */
export const burst = {
  name: 'redis-burst',
  title: 'Redis: simultaneous `run` calls on one mutex, from one process',
  note: `Calls that have not finished after ${BURST_LIMIT_MS / 1000} seconds are not counted as served.`,
  columns: {
    operations: 'Served',
    rejected: 'Rejected',
    outOfOrder: 'Out of order',
    ms: 'Total ms',
    clientCpuUs: 'Client CPU µs',
    peakRssMib: 'Peak RSS MiB',
    unrelatedLease: 'Unrelated lease',
  },
  budgetMs: 22_000,
  fixedSize: true,
  async run(context) {
    const series = []
    for (const callers of [context.scaled(2000), context.scaled(20_000)]) {
      const sampled = await sampleEngine(context, { engine: 'redis' }, async (workers) => {
        await workers.pin()
        const { reports, clientCpuUs } = await workers.measure('burst', {
          callers,
          limitMs: context.limit(BURST_LIMIT_MS),
        })
        checkHolds(HOLDFAST, reports)
        return { ...reports[0], clientCpuUs }
      })
      series.push({ ...sampled, workload: `${formatValue(callers)} calls` })
    }
    return series
  },
}
