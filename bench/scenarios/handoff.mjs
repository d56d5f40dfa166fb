import { HOLDFAST } from '../contenders/holdfast.mjs'
import { FAST_PEERS, TUNED_PEERS } from '../contenders/peers.mjs'
import { BLPOP } from '../contenders/raw.mjs'
import { backends } from '../suite/backends.mjs'
import { against } from '../suite/library.mjs'
import { checkHolds, handoffGapsUs } from '../suite/overlap.mjs'
import { jain, median, quantile } from '../suite/statistics.mjs'
import { Workers } from '../suite/workers.mjs'

/** @import { Context } from '../suite/context.mjs' */

/** redlock 5 stands for the Redlock libraries, which all retry in the same way. */
export const HANDOFF_CONTENDERS = [HOLDFAST, 'redlock 5 beta', ...FAST_PEERS, ...TUNED_PEERS]

/** Excluded from a round, because its processes do not start at the same instant. */
const RAMP_UP_MS = 20

/** The fewest rounds whose confidence interval excludes the two extremes. */
const PEER_ROUNDS = 9

/**
 * @param {Workers} workers
 * @param {number} durationMs
 */
async function contend(workers, durationMs) {
  const sample = await workers.measure('contend', { durationMs: RAMP_UP_MS + durationMs })
  const start = Math.min(...sample.reports.map(({ startedAt }) => startedAt)) + RAMP_UP_MS * 1e6
  const holds = checkHolds(workers.contender.name, sample.reports).filter(
    ({ from }) => from >= start && from < start + durationMs * 1e6,
  )
  const shares = sample.reports.map(() => 0)
  for (const { worker } of holds) shares[worker] += 1
  const gapsUs = handoffGapsUs(holds)
  return {
    ...sample,
    handoffs: (gapsUs.length / durationMs) * 1000,
    perSecond: (holds.length / durationMs) * 1000,
    fairness: jain(shares),
    gapUs: median(gapsUs),
    gap99Us: quantile(gapsUs, 0.99),
  }
}

/**
 * @param {Workers} workers
 * @param {number} durationMs
 */
export function warmUp(workers, durationMs) {
  return workers.run('warmUp', { durationMs, singleCaller: workers.contender.singleCaller })
}

/** @param {Context} context */
async function measureHandoffs(context, plan) {
  const { contenders, processes, warmUpMs, rounds } = plan
  const backend = await backends.redis.start(context)
  const groups = []
  for (const contender of context.select('redis', contenders)) {
    groups.push(await Workers.start(context, backend, contender, { processes }))
  }
  for (const workers of groups) await warmUp(workers, context.scaled(warmUpMs))
  for (const workers of groups) await contend(workers, context.scaled(300))
  for (const workers of groups) await workers.pin()
  const peerStride = Math.ceil(rounds / PEER_ROUNDS)
  return await context.interleave(groups, { rounds, peerStride }, (workers) =>
    // A polling library's round has to span several retry intervals.
    contend(workers, workers.contender.kind === 'peer' ? 750 : 300),
  )
}

/**
 * Starts two new processes for every round, and lets them compete without a warm-up. A round lasts
 * until both have held the lock, so it includes a handoff however slow the machine is.
 * @param {Context} context
 */
async function measureNewProcesses(context) {
  const backend = await backends.redis.start(context)
  const cases = context.select('redis', [HOLDFAST]).map((contender) => ({ contender }))
  return await context.interleave(cases, { rounds: 9 }, ({ contender }) =>
    context.scoped(async (scope) => {
      const workers = await Workers.start(scope, backend, contender, { processes: 2 })
      await workers.pin()
      const durationMs = Math.min(3000, context.scaled(12_000))
      const sample = await workers.measure('contend', { durationMs })
      const holds = checkHolds(contender.name, sample.reports)
      const start = Math.min(...sample.reports.map(({ startedAt }) => startedAt))
      return {
        ...sample,
        handoffs: (handoffGapsUs(holds).length / (holds.at(-1).to - start)) * 1e9,
      }
    }),
  )
}

/** @returns {import('./index.mjs').Scenario} */
function handoff(plan) {
  const { processes, contenders } = plan
  return {
    ...plan,
    name: `redis-handoff-${processes}`,
    title: `Redis: ${processes} processes compete for one lock`,
    baseline: contenders[0],
    budgetMs: plan.budgetMs + 20_000 * against.length,
    columns: {
      handoffs: 'Handoffs/s',
      perSecond: 'Grants/s',
      fairness: 'Fairness',
      gapUs: 'Gap p50 µs',
      gap99Us: 'Gap p99 µs',
      clientCpuUs: 'Client CPU µs',
      commands: 'Commands',
    },
    run: (context) => measureHandoffs(context, plan),
  }
}

/** @type {import('./index.mjs').Scenario[]} */
export const handoffScenarios = [
  handoff({
    processes: 2,
    quick: true,
    contenders: [BLPOP, HOLDFAST, ...TUNED_PEERS],
    warmUpMs: 2000,
    rounds: 18,
    budgetMs: 40_000,
  }),
  handoff({
    processes: 8,
    contenders: [BLPOP, ...HANDOFF_CONTENDERS],
    warmUpMs: 4000,
    rounds: 18,
    budgetMs: 110_000,
  }),
  {
    name: 'redis-handoff-new',
    title: 'Redis: 2 new processes compete for one lock, in their first 3 seconds',
    columns: {
      handoffs: 'Handoffs/s',
      clientCpuUs: 'Client CPU µs',
      serverCpuUs: 'Server CPU µs',
      commands: 'Commands',
    },
    // Each build needs its own 9 rounds.
    budgetMs: 32_000 * (1 + against.length),
    standalone: true,
    run: measureNewProcesses,
  },
]
