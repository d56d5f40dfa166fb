// What the default options do for a busy lock, beside other builds.
import { HANDOVER, HOLDFAST } from '../contenders/holdfast.mjs'
import { atDistance, backends, SHARED_SERVERS } from '../suite/backends.mjs'
import { against } from '../suite/library.mjs'
import { checkHolds } from '../suite/overlap.mjs'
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

const [FEW, MANY] = [50, 5000]

/**
 * At the round trip of `DISTANT`, a burst of this many calls puts a lock behind, and it stays
 * behind if the next burst follows within seconds. Bursts on all 5,000 locks at once would overload
 * the process: replies would take longer than a turn lasts, so no lock would be handed over.
 */
export const BURSTS = { calls: 10, atOnce: 250 }

/**
 * @param {Workers} workers
 * @param {number} locks
 * @param {number} visits
 */
async function measureBursts(workers, locks, visits) {
  // A lock falls behind in its second burst. Until then its calls cost more, so if all locks
  // started together, the first would be forgotten before its next burst.
  for (const share of [0.25, 0.5, 0.75, 1, 1]) {
    const some = Math.ceil(share * locks)
    await workers.run('visitLocks', { ...BURSTS, locks: some, visits: some })
  }
  const sample = await workers.measure('visitLocks', { ...BURSTS, locks, visits })
  const holds = sample.reports[0].holdsByLock.map((each) =>
    checkHolds(workers.contender.name, [{ holds: each }]),
  )
  // Redis takes tokens from a microsecond clock, whereas a pass adds one to the previous token.
  const passes = holds.flatMap((each) =>
    each.filter(({ fence }, index) => fence - each[index - 1]?.fence === 1),
  )
  return { cpuUs: sample.clientCpuUs, handedOver: (100 * passes.length) / sample.operations }
}

/** @param {Context} context */
async function measureManyLocks(context) {
  const backend = atDistance(context, await backends.redis.start(context), DISTANT.roundTripMs)
  const visits = Math.max(FEW, context.scaled(MANY))
  const cases = []
  for (const contender of context.select('redis', [HOLDFAST])) {
    // Each size has its own process, so that the state of one does not count for the other.
    const small = await Workers.start(context, backend, contender)
    const large = await Workers.start(context, backend, contender)
    const warmUp = { ...BURSTS, locks: FEW, visits: Math.ceil(visits / 2) }
    for (const workers of [small, large]) await workers.run('visitLocks', warmUp)
    cases.push({ contender, small, large })
  }
  return await context.interleave(cases, { rounds: 3 }, async ({ small, large }) => {
    const few = await measureBursts(small, FEW, visits)
    const many = await measureBursts(large, visits, visits)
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
