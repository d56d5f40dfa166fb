import { createHash } from 'node:crypto'
import { HOLDFAST } from '../contenders/holdfast.mjs'
import { POLLED_DOCUMENT } from '../contenders/mongodb.mjs'
import { GET_LOCK } from '../contenders/mysql.mjs'
import { VERROU } from '../contenders/peers.mjs'
import { POOLED_ADVISORY } from '../contenders/postgres.mjs'
import { backends } from '../suite/backends.mjs'
import { startMongodb } from '../suite/mongodb.mjs'
import { checkHolds, now } from '../suite/overlap.mjs'
import { quantile } from '../suite/statistics.mjs'
import { Workers } from '../suite/workers.mjs'

/** @import { Context } from '../suite/context.mjs' */
/** @typedef {{ label: string, perSecond: number, names: number, durationMs: number }} Load */

const PROCESSES = 4
const WORK_MS = 10
const DRAIN_MS = 10_000

/** @type {Load} */
export const SPREAD = { label: '1,000 locks', perSecond: 200, names: 1000, durationMs: 6000 }
/** @type {Load} A lighter load leaves the first contender with a cold server and pool. */
const WARM_UP = { ...SPREAD, label: 'warm-up' }
/** @type {Load} */
export const HOT = { label: 'one lock', perSecond: 50, names: 1, durationMs: 12_000 }

/** @type {Record<string, { baseline?: string, peers?: string[] }>} */
export const SERVICE_ENGINES = {
  redis: { peers: ['redis-semaphore', 'redlock 5 beta'] },
  postgres: { baseline: POOLED_ADVISORY, peers: [VERROU] },
  sqlite: {},
  mysql: { baseline: GET_LOCK, peers: [VERROU] },
  mariadb: { baseline: GET_LOCK, peers: [VERROU] },
  mongodb: { baseline: POLLED_DOCUMENT },
}

/**
 * Poisson arrivals, which are the same for every contender and in every run.
 * @param {Load} load
 * @returns {import('../worker/service.mjs').Arrival[]}
 */
function arrivalsOf({ label, perSecond, names, durationMs }) {
  const length = Math.ceil((perSecond * durationMs) / 1000)
  return Array.from({ length }, (_, call) => {
    const random = createHash('sha256').update(`${label}:${call}`).digest()
    return {
      atMs: (random.readUInt32BE(0) / 2 ** 32) * durationMs,
      name: random.readUInt32BE(4) % names,
      worker: random[8] % PROCESSES,
    }
  })
}

/**
 * @param {Context} context
 * @param {Workers} workers
 * @param {Load} load
 */
async function serve(context, workers, load) {
  const durationMs = context.scaled(load.durationMs)
  const arrivals = arrivalsOf({ ...load, durationMs })
  const deadlineMs = durationMs + DRAIN_MS
  const plan = { arrivals, label: load.label, startAt: now() + 50e6, workMs: WORK_MS, deadlineMs }
  const reports = await workers.run('serve', plan)
  const served = reports.flatMap(({ calls }) => calls).filter(({ hold }) => hold)
  if (served.length === 0) throw new Error(`${workers.contender.name} served no call.`)
  for (const name of new Set(served.map((call) => call.name))) {
    const holds = served.flatMap((call) => (call.name === name ? call.hold : []))
    checkHolds(workers.contender.name, [{ holds }])
  }
  const delaysMs = served.map(({ calledAt, hold }) => (hold[0] - calledAt) / 1e6)
  return {
    p99Ms: quantile(delaysMs, 0.99),
    medianMs: quantile(delaysMs, 0.5),
    unserved: arrivals.length - served.length,
    calls: arrivals.length,
  }
}

/**
 * @param {import('../contenders/index.mjs').Engine} engine
 * @returns {import('./index.mjs').Scenario}
 */
export function service(engine) {
  const { baseline, peers = [] } = SERVICE_ENGINES[engine]
  const names = [HOLDFAST, baseline, ...peers].filter(Boolean)
  return {
    name: `${engine}-service`,
    title: `${backends[engine].label}: the delay before the work starts, under a service's load`,
    baseline,
    columns: { p99Ms: 'p99 ms', medianMs: 'Median ms', unserved: 'Unserved', calls: 'Calls' },
    budgetMs: 30_000 * names.length,
    async run(context) {
      // Three members would take the CPU from the clients.
      const start = engine === 'mongodb' ? startMongodb : backends[engine].start
      const backend = await start(context, { size: 1 })
      const series = []
      for (const contender of context.select(engine, names)) {
        context.log(contender.name)
        // Ending the processes keeps their backlog from slowing the next contender.
        await context.scoped(async (scope) => {
          const workers = await Workers.start(scope, backend, contender, { processes: PROCESSES })
          await workers.unpinServers()
          await serve(context, workers, WARM_UP)
          for (const load of [SPREAD, HOT]) {
            const samples = [await serve(context, workers, load)]
            series.push({ contender, workload: load.label, samples })
          }
        })
      }
      return series
    },
  }
}
