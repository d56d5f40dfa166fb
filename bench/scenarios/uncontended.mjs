import {
  CALLBACK_CONTENDERS,
  DIRECT,
  HASH_TAG,
  HOLDFAST,
  ONCE,
  WAIT,
} from '../contenders/holdfast.mjs'
import { FAST_PEERS, PEERS, PIPELINED_PEERS } from '../contenders/peers.mjs'
import { RAW } from '../contenders/raw.mjs'
import { backends } from '../suite/backends.mjs'
import { against } from '../suite/library.mjs'
import { startProxiedRedis } from '../suite/redis.mjs'
import { sum } from '../suite/statistics.mjs'
import { Workers } from '../suite/workers.mjs'

export const SERIAL = { locks: 1, callers: 1 }
export const PARALLEL = { locks: 1000, callers: 64 }

/** With half as many, a comparison of two builds has come out reversed. */
export const WARM_UP_OPERATIONS = 30_000

const CLIENT_COLUMNS = { perSecond: 'Operations/s', clientCpuUs: 'Client CPU µs' }
const SERVER_COLUMNS = { ...CLIENT_COLUMNS, serverCpuUs: 'Server CPU µs' }
const REDIS_COLUMNS = { ...SERVER_COLUMNS, commands: 'Commands' }
/** V8 counts allocations in blocks, so only a turn with thousands of operations is accurate. */
const ALLOCATED = { allocatedKb: 'Allocated KB' }

/**
 * A plan sets `warmUpMs` if its engine would take too long for the usual number of operations.
 * @param {import('../suite/context.mjs').Context} context
 * @param {Workers[]} groups
 */
async function warmUp(context, groups, { load, warmUpMs }) {
  if (warmUpMs === undefined) {
    const task = { ...load, limit: context.scaled(WARM_UP_OPERATIONS) }
    await Promise.all(groups.map((workers) => workers.run('uncontended', task)))
    return
  }
  const task = { ...load, durationMs: context.scaled(warmUpMs) }
  for (const workers of groups) await workers.run('uncontended', task)
}

/**
 * Acquires and releases free locks.
 * @param {import('../suite/context.mjs').Context} context
 */
async function measure(context, plan) {
  const { engine, load } = plan
  const backend = await (plan.start ?? backends[engine].start)(context, plan.topology)
  const cases = []
  for (const contender of context.select(engine, plan.contenders)) {
    cases.push({ contender, workers: await Workers.start(context, backend, contender) })
  }
  await warmUp(
    context,
    cases.map(({ workers }) => workers),
    plan,
  )
  for (const { workers } of cases) await workers.pin()
  const durationMs = Math.min(plan.roundMs, context.scaled(10 * plan.roundMs))
  return await context.interleave(cases, plan, ({ workers }) => {
    const round = () => workers.measure('uncontended', { ...load, durationMs })
    return engine === 'cluster' ? withShares(backend.nodes, round) : round()
  })
}

/** Adds each shard's percentage of the server CPU time to a round's sample. */
async function withShares(nodes, round) {
  const read = () => Promise.all(nodes.map(async (node) => (await node.usage()).cpuUs))
  const before = await read()
  const sample = await round()
  const used = (await read()).map((cpuUs, shard) => cpuUs - before[shard])
  const [shard1, shard2, shard3] = used.map((cpuUs) => (100 * cpuUs) / sum(used))
  return { ...sample, shard1, shard2, shard3 }
}

/**
 * Times the operations that the other scenarios spend on warming up, in a new process for each turn.
 * @param {import('../suite/context.mjs').Context} context
 */
async function measureCold(context) {
  const backend = await startProxiedRedis(context)
  const cases = context.select('redis', COLD_CONTENDERS).map((contender) => ({ contender }))
  const task = { ...PARALLEL, limit: context.scaled(WARM_UP_OPERATIONS) }
  return await context.interleave(cases, { rounds: 6 }, ({ contender }) =>
    context.scoped(async (scope) => {
      const workers = await Workers.start(scope, backend, contender)
      await workers.pin()
      return await workers.measure('uncontended', task)
    }),
  )
}

async function measureBothLoads(context, engine, contenders, warmUpMs) {
  // Shorter rounds would hide garbage collection in the pauses between them.
  const plan = { engine, contenders, warmUpMs, rounds: 20, roundMs: 250 }
  const series = []
  for (const [workload, load] of [
    ['64 in flight', PARALLEL],
    ['one at a time', SERIAL],
  ]) {
    const measured = await measure(context, { ...plan, load })
    series.push(...measured.map((each) => ({ ...each, workload })))
  }
  return series
}

/** @returns {import('./index.mjs').Scenario} */
export const uncontended = (plan) => ({
  ...plan,
  budgetMs: plan.budgetMs * (1 + against.length),
  run: (context) => measure(context, plan),
})

export const DIRECT_CONTENDERS = [HOLDFAST, WAIT, ...PEERS, ...PIPELINED_PEERS]
export const PROXIED_CONTENDERS = [HOLDFAST, ...PEERS, ...PIPELINED_PEERS]
const COLD_CONTENDERS = [HOLDFAST, ...FAST_PEERS, ...PIPELINED_PEERS]

/** @type {import('./index.mjs').Scenario} */
export const coldProcess = {
  name: 'redis-cold',
  title: 'Redis through HAProxy: the first operations of a new process, with 64 in flight',
  columns: REDIS_COLUMNS,
  budgetMs: 60_000 + 15_000 * against.length,
  run: measureCold,
}

/** @type {import('./index.mjs').Scenario} */
export const waitCost = {
  name: 'redis-wait',
  title: "Redis: free locks with afterFailover: 'wait', and with the default options",
  columns: REDIS_COLUMNS,
  budgetMs: 45_000 * (1 + against.length),
  run: (context) => measureBothLoads(context, 'redis', [HOLDFAST, WAIT]),
}

/** @type {import('./index.mjs').Scenario} */
export const onceCost = {
  name: 'postgres-once',
  title: 'PostgreSQL: `once` with a new key in each call',
  columns: SERVER_COLUMNS,
  budgetMs: 25_000 * (1 + against.length),
  run: (context) => measureBothLoads(context, 'postgres', [ONCE], 2000),
}

export const callbackCost = uncontended({
  name: 'callbacks',
  title: 'Callbacks, signals and abortOnRelease on the memory engine, one operation at a time',
  engine: 'memory',
  columns: { clientCpuUs: CLIENT_COLUMNS.clientCpuUs, perSecond: CLIENT_COLUMNS.perSecond },
  contenders: [HOLDFAST, ...CALLBACK_CONTENDERS],
  load: SERIAL,
  rounds: 30,
  roundMs: 100,
  budgetMs: 25_000,
})

const redis = {
  engine: 'redis',
  baseline: RAW,
  columns: REDIS_COLUMNS,
  contenders: [RAW, ...DIRECT_CONTENDERS],
}
const postgres = {
  engine: 'postgres',
  baseline: 'bare table',
  columns: SERVER_COLUMNS,
  quick: true,
}
const sqlite = {
  engine: 'sqlite',
  baseline: 'bare transactions',
  columns: CLIENT_COLUMNS,
  contenders: ['bare transactions', HOLDFAST],
  load: SERIAL,
}

/** @type {import('./index.mjs').Scenario[]} */
export const uncontendedScenarios = [
  {
    ...redis,
    name: 'redis-serial',
    title: 'Redis: one operation at a time',
    quick: true,
    load: SERIAL,
    rounds: 54,
    roundMs: 30,
    budgetMs: 55_000,
  },
  {
    ...redis,
    name: 'redis-parallel',
    title: 'Redis: 64 operations in flight over 1,000 locks',
    columns: { ...REDIS_COLUMNS, ...ALLOCATED },
    quick: true,
    load: PARALLEL,
    rounds: 16,
    roundMs: 150,
    budgetMs: 48_000,
  },
  {
    name: 'redis-proxy',
    title: 'Redis through HAProxy: 64 operations in flight over 1,000 locks',
    engine: 'redis',
    start: startProxiedRedis,
    columns: REDIS_COLUMNS,
    contenders: [...PROXIED_CONTENDERS, DIRECT],
    load: PARALLEL,
    rounds: 16,
    roundMs: 150,
    budgetMs: 48_000,
  },
  {
    name: 'redis-cluster',
    title: 'Redis Cluster with three shards: 64 operations in flight over 1,000 locks',
    engine: 'cluster',
    baseline: RAW,
    columns: {
      ...REDIS_COLUMNS,
      shard1: 'Shard 1 CPU %',
      shard2: 'Shard 2 CPU %',
      shard3: 'Shard 3 CPU %',
    },
    contenders: [RAW, HOLDFAST, HASH_TAG],
    load: PARALLEL,
    rounds: 15,
    roundMs: 150,
    budgetMs: 20_000,
  },
  {
    ...redis,
    name: 'quorum-3',
    title: 'Quorum of 3 Redis servers: 16 operations in flight',
    note: 'Commands and server CPU are totals of all servers.',
    engine: 'quorum',
    topology: { size: 3 },
    contenders: [RAW, HOLDFAST],
    load: { locks: 128, callers: 16 },
    rounds: 12,
    roundMs: 80,
    budgetMs: 20_000,
  },
  {
    ...postgres,
    name: 'postgres-serial',
    title: 'PostgreSQL: one operation at a time',
    contenders: ['bare table', HOLDFAST, '@verrou/core'],
    load: SERIAL,
    warmUpMs: 1800,
    rounds: 36,
    roundMs: 50,
    budgetMs: 17_000,
  },
  {
    ...postgres,
    name: 'postgres-parallel',
    title: 'PostgreSQL: 64 operations in flight over 1,000 locks',
    note: 'Each contender has a pool of five connections. The table of @verrou/core is logged, and the others are unlogged.',
    contenders: ['bare table', HOLDFAST, '@verrou/core'],
    load: PARALLEL,
    warmUpMs: 1800,
    rounds: 16,
    roundMs: 200,
    budgetMs: 23_000,
  },
  {
    ...sqlite,
    name: 'sqlite-serial',
    title: 'SQLite: one operation at a time',
    quick: true,
    rounds: 24,
    roundMs: 50,
    budgetMs: 7000,
  },
  {
    name: 'telemetry',
    title: 'Telemetry overhead on the memory engine, one operation at a time',
    engine: 'memory',
    baseline: HOLDFAST,
    columns: CLIENT_COLUMNS,
    contenders: [HOLDFAST, 'Holdfast, idle subscriber', 'Holdfast, OpenTelemetry without an SDK'],
    load: SERIAL,
    rounds: 20,
    roundMs: 30,
    budgetMs: 5000,
  },
].map(uncontended)
