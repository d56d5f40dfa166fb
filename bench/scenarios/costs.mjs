import { setTimeout as sleep } from 'node:timers/promises'
import { HOLDFAST } from '../contenders/holdfast.mjs'
import { findContender } from '../contenders/index.mjs'
import { backends } from '../suite/backends.mjs'
import { startMongodb } from '../suite/mongodb.mjs'
import { startMysql } from '../suite/mysql.mjs'
import { startPostgres } from '../suite/postgres.mjs'
import { startRedis } from '../suite/redis.mjs'
import { startSqlite } from '../suite/sqlite.mjs'
import { sum } from '../suite/statistics.mjs'
import { Workers } from '../suite/workers.mjs'

/** @import { Context } from '../suite/context.mjs' */
/** @typedef {{ commands: number, bytes: number, logBytes: number }} Cost */

const COLUMNS = { commands: 'Commands', bytes: 'Network bytes', logBytes: 'Log bytes' }

/** A multiple of every engine's default renewal interval. */
const WINDOW_MS = 20_000
const YEAR_MS = 365 * 86_400_000

/** @type {Record<string, (scope: Context) => Promise<import('../suite/backends.mjs').Backend>>} */
const SERVERS = {
  redis: (scope) => startRedis(scope, { args: ['--appendonly', 'yes'] }),
  postgres: (scope) => startPostgres(scope, { countStatements: true, autovacuum: false }),
  sqlite: startSqlite,
  mysql: (scope) => startMysql(scope, 'mysql'),
  mariadb: (scope) => startMysql(scope, 'mariadb', ['--log-bin=binlog']),
  mongodb: (scope) => startMongodb(scope, { size: 1 }),
}

/** @type {(compute: (key: keyof Cost) => number) => Cost} */
const costOf = (compute) =>
  Object.fromEntries(Object.keys(COLUMNS).map((key) => [key, compute(key)]))

/**
 * @param {Context} context
 * @param {import('../contenders/index.mjs').Engine} engine
 * @returns {Promise<import('../suite/entries.mjs').Series[]>}
 */
async function measure(context, engine) {
  const contender = findContender(engine, HOLDFAST)
  const backend = await SERVERS[engine](context)
  const target = await backend.target()
  const relay = engine === 'sqlite' ? undefined : await context.relay(target.url)
  const relayed = { target: async () => ({ url: (relay ?? target).url }) }
  const totals = async () => ({
    bytes: relay?.totalBytes,
    commands: (await backend.usage?.(['hello']))?.commands,
    logBytes: await backend.logBytes(target),
  })
  /** @type {(units: number, work: () => Promise<unknown>) => Promise<Cost>} */
  const per = async (units, work) => {
    const before = await totals()
    await work()
    const after = await totals()
    return costOf((key) => (after[key] - before[key]) / units)
  }
  /** @param {number} settleMs */
  const perSecond = async (settleMs) => {
    await sleep(context.scaled(settleMs))
    const windowMs = context.scaled(WINDOW_MS)
    return await per(windowMs / 1000, () => sleep(windowMs))
  }
  /** @type {<T>(processes: number, work: (workers: Workers) => Promise<T>) => Promise<T>} */
  const inProcesses = (processes, work) =>
    context.scoped(
      async (scope) => await work(await Workers.start(scope, relayed, contender, { processes })),
    )

  /** @param {number} replicas */
  const perTick = (replicas) =>
    inProcesses(replicas, async (workers) => {
      const count = async () => sum((await workers.run('countTicks')).map(({ ticks }) => ticks))
      const reach = async (ticks) => {
        while ((await count()) < ticks) await sleep(20)
      }
      const ticks = context.scaled(32)
      await workers.run('scheduleJob', { everyMs: 400 })
      // Fills the job's history, which every tick writes.
      await reach(ticks)
      return await per(ticks, () => reach(2 * ticks))
    })

  const tick = await perTick(1)
  const sharedTick = await perTick(3)
  const idle = await inProcesses(1, async (workers) => {
    await workers.run('scheduleJob', { everyMs: YEAR_MS })
    return await perSecond(3000)
  })
  const [held, both] = await inProcesses(2, async (workers) => {
    await workers.run('holdShared')
    // The first renewal on Redis uploads its script.
    const alone = await perSecond(5000)
    await workers.run('waitShared', { callers: 1 })
    return [alone, await perSecond(60_000)]
  })
  return Object.entries({
    'held lock, per second': held,
    'waiter, per second': costOf((key) => both[key] - held[key]),
    'idle schedule, per second': idle,
    'one tick': tick,
    'one tick, three replicas': sharedTick,
  }).map(([activity, cost]) => ({
    contender,
    workload: `${backends[engine].label}: ${activity}`,
    samples: [cost],
  }))
}

/**
 * The engines are nearly idle, so they run at the same time.
 * @type {import('./index.mjs').Scenario}
 */
export const runningCosts = {
  name: 'running-costs',
  title: 'Commands, bytes and log volume of a held lock, a waiter, an idle schedule and a tick',
  columns: COLUMNS,
  budgetMs: 200_000,
  fixedSize: true,
  run: async (context) =>
    (await Promise.all(Object.keys(SERVERS).map((engine) => measure(context, engine)))).flat(),
}
