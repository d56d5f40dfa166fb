// What the default options do for a busy lock, beside other builds.
import { HANDOVER, HOLDFAST } from '../contenders/holdfast.mjs'
import { atDistance, backends, SHARED_SERVERS } from '../suite/backends.mjs'
import { against } from '../suite/library.mjs'
import { checkHolds, countHandovers } from '../suite/overlap.mjs'
import { sum } from '../suite/statistics.mjs'
import { Workers } from '../suite/workers.mjs'
import { CALM, DISTANT, HOT, HOTTER, NEARBY } from './loads.mjs'
import { underLoads } from './service.mjs'

/** @import { Context } from '../suite/context.mjs' */

/** On a nearby server, only MySQL and MongoDB fall behind at the rates of `HOT` and `HOTTER`. */
const LOADS_BY_ENGINE = {
  redis: [CALM, DISTANT],
  quorum: [NEARBY, DISTANT],
  postgres: [CALM, DISTANT],
  mysql: [CALM, HOT, HOTTER, DISTANT],
  mariadb: [DISTANT],
  mongodb: [CALM, HOT, HOTTER, DISTANT],
}

/** @type {(import('./index.mjs').Scenario & { label: string })[]} */
export const busyScenarios = Object.entries(LOADS_BY_ENGINE).map(([engine, loads]) => ({
  ...underLoads(engine, [HOLDFAST, HANDOVER], loads),
  name: `${engine}-busy`,
  label: backends[engine].label,
  title: `${backends[engine].label}: one lock with default options, as its load rises`,
  server: SHARED_SERVERS.includes(engine) ? engine : undefined,
  budgetMs: 60_000 * loads.length * (1 + against.length),
  standalone: true,
  publishesOtherBuilds: true,
}))

const MANY = { locks: 5000, passes: 1 }
/** One pass would be too short to include its share of garbage collection. */
const FEW = { locks: 50, passes: 10 }
const WARM_UP = { locks: 50, passes: 15 }

/** At the round trip of `DISTANT`, this many callers put a lock behind. */
export const CROWD = { callers: 12, calls: 3, workMs: 1 }

/**
 * @param {Workers} workers
 * @param {typeof MANY} size
 */
async function crowd(workers, size) {
  const { reports, operations, clientCpuUs } = await workers.measure('crowd', { ...CROWD, ...size })
  const handovers = reports[0].holdsByLock.map((holds) =>
    countHandovers(checkHolds(workers.contender.name, [{ holds }]), DISTANT.roundTripMs),
  )
  return { cpuUs: clientCpuUs, handedOver: (100 * sum(handovers)) / operations }
}

/** @param {Context} context */
async function measureManyLocks(context) {
  const backend = atDistance(context, await backends.redis.start(context), DISTANT.roundTripMs)
  const scaled = (size, key) => ({ ...size, [key]: context.scaled(size[key]) })
  const cases = []
  for (const contender of context.select('redis', [HOLDFAST])) {
    // Each size has its own process, so that the garbage of one does not count for the other.
    const small = await Workers.start(context, backend, contender)
    const large = await Workers.start(context, backend, contender)
    await Promise.all([small, large].map((workers) => crowd(workers, scaled(WARM_UP, 'passes'))))
    cases.push({ contender, small, large })
  }
  return await context.interleave(cases, { rounds: 3 }, async ({ small, large }) => {
    const few = await crowd(small, scaled(FEW, 'passes'))
    const many = await crowd(large, scaled(MANY, 'locks'))
    return {
      manyCpuUs: many.cpuUs,
      fewCpuUs: few.cpuUs,
      growth: many.cpuUs / few.cpuUs,
      manyHandedOver: many.handedOver,
      fewHandedOver: few.handedOver,
    }
  })
}

/** @type {import('./index.mjs').Scenario} */
export const manyBusyLocks = {
  name: 'redis-busy-many',
  title: 'Redis: the client CPU time per call with 5,000 busy locks, and with 50',
  columns: {
    manyCpuUs: '5,000 locks: CPU µs',
    fewCpuUs: '50 locks: CPU µs',
    growth: '5,000 ÷ 50',
    manyHandedOver: '5,000 locks: handed over %',
    fewHandedOver: '50 locks: handed over %',
  },
  budgetMs: 90_000 * (1 + against.length),
  fixedSize: true,
  standalone: true,
  publishesOtherBuilds: true,
  run: measureManyLocks,
}
