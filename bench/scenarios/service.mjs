import { createHash } from 'node:crypto'
import { HOLDFAST, WAIT } from '../contenders/holdfast.mjs'
import { POLLED_DOCUMENT } from '../contenders/mongodb.mjs'
import { GET_LOCK } from '../contenders/mysql.mjs'
import { VERROU } from '../contenders/peers.mjs'
import { ADVISORY } from '../contenders/postgres.mjs'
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
export const SPREAD = { label: '1,000 locks', perSecond: 200, names: 1000, durationMs: 4000 }
/** @type {Load} A lighter load leaves the first contender with a cold server and pool. */
const WARM_UP = { ...SPREAD, label: 'warm-up', durationMs: 3000 }
/** @type {Load} */
export const HOT = { label: 'one lock', perSecond: 50, names: 1, durationMs: 12_000 }
/** @type {Load} Only Holdfast gets this load, which shows how much headroom each engine has. */
export const HOTTER = { label: 'one busier lock', perSecond: 65, names: 1, durationMs: 8000 }

export const SATURATION = { label: 'saturated lock', callersPerProcess: 2, durationMs: 4000 }
/** Not counted, because the queue is still filling. */
const RAMP_UP_MS = 300

/** @type {Record<string, { baseline?: string, others?: string[] }>} */
export const SERVICE_ENGINES = {
  redis: { others: [WAIT, 'redis-semaphore', 'redis-semaphore, 1 ms retry', 'redlock 5 beta'] },
  postgres: { baseline: ADVISORY, others: [VERROU] },
  sqlite: {},
  mysql: { baseline: GET_LOCK },
  mariadb: { baseline: GET_LOCK },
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
 * Counts the grants of a lock that always has waiters. Calls that arrive faster must pile up.
 * @param {Context} context
 * @param {Workers} workers
 */
async function saturate(context, workers) {
  const durationMs = context.scaled(SATURATION.durationMs)
  const from = now() + RAMP_UP_MS * 1e6
  const endAt = from + durationMs * 1e6
  const plan = { callers: SATURATION.callersPerProcess, endAt, workMs: WORK_MS, drainMs: DRAIN_MS }
  const holds = checkHolds(workers.contender.name, await workers.run('saturate', plan))
  const grants = holds.filter((hold) => hold.from >= from && hold.from < endAt).length
  return { perSecond: (grants / durationMs) * 1000 }
}

/**
 * @param {import('../contenders/index.mjs').Engine} engine
 * @returns {import('./index.mjs').Scenario}
 */
export function service(engine) {
  const { baseline, others = [] } = SERVICE_ENGINES[engine]
  const names = [HOLDFAST, baseline, ...others].filter(Boolean)
  return {
    name: `${engine}-service`,
    title: `${backends[engine].label}: the delay before the work starts, under a service's load`,
    baseline,
    columns: {
      p99Ms: 'p99 ms',
      medianMs: 'Median ms',
      unserved: 'Unserved',
      calls: 'Calls',
      perSecond: 'Grants/s',
    },
    budgetMs: 25_000 * names.length + 20_000,
    fixedSize: true,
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
          const add = ({ label }, sample) =>
            series.push({ contender, workload: label, samples: [sample] })
          add(SPREAD, await serve(context, workers, SPREAD))
          // Without a queue, one caller would acquire the lock repeatedly while the others wait.
          const hasQueue = contender.build || [ADVISORY, GET_LOCK].includes(contender.name)
          if (hasQueue) add(SATURATION, await saturate(context, workers))
          // These come last, because they can leave a backlog.
          add(HOT, await serve(context, workers, HOT))
          const isDefault = [contender.name, contender.counterpart].includes(HOLDFAST)
          if (isDefault) add(HOTTER, await serve(context, workers, HOTTER))
        })
      }
      return series
    },
  }
}
