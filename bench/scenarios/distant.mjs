import { setTimeout as sleep } from 'node:timers/promises'
import { HOLDFAST, WAIT } from '../contenders/holdfast.mjs'
import { findContender } from '../contenders/index.mjs'
import { entryPoint, libraryFolder } from '../suite/library.mjs'
import { startMongodb } from '../suite/mongodb.mjs'
import { startMysql } from '../suite/mysql.mjs'
import { startPostgres } from '../suite/postgres.mjs'
import { startRedis } from '../suite/redis.mjs'
import { CALLS, connectDistant, countRoundTrips, DELAY_MS } from '../suite/round-trips.mjs'
import { Workers } from '../suite/workers.mjs'

/** @import { Context } from '../suite/context.mjs' */

/** Waiters poll less often once their queue has not moved for a while. */
const SETTLE_MS = 75_000
/** A multiple of every polling and renewal interval. */
const WINDOW_MS = 60_000
const DAY_MS = 86_400_000
const REPLICAS = 3

const SERVERS = [
  { label: 'Redis', engine: 'redis', start: startRedis },
  { label: 'Redis, `wait`', engine: 'redis', start: startRedis, name: WAIT },
  {
    label: 'PostgreSQL',
    engine: 'postgres',
    start: (scope) => startPostgres(scope, { countStatements: true }),
  },
  { label: 'MySQL', engine: 'mysql', start: (scope) => startMysql(scope, 'mysql') },
  { label: 'MongoDB', engine: 'mongodb', start: (scope) => startMongodb(scope, { size: 1 }) },
]

/** @param {string} build */
async function load(build) {
  return {
    ...(await import(entryPoint(build))),
    ...(await import(entryPoint(build, './schedule'))),
  }
}

/**
 * @param {Context} context
 * @param {(typeof SERVERS)[number]} server
 * @returns {Promise<import('../suite/entries.mjs').Series>}
 */
async function measure(context, { label, engine, start, name = HOLDFAST }) {
  const contender = findContender(engine, name)
  const backend = await start(context)
  /** @type {(task: string) => Promise<[sent: number, executed: number]>} */
  const perDay = (task) =>
    context.scoped(async (scope) => {
      const workers = await Workers.start(scope, backend, contender, { processes: REPLICAS })
      await workers.run(task)
      await sleep(context.scaled(SETTLE_MS))
      const windowMs = context.scaled(WINDOW_MS)
      const before = await backend.usage(['hello'])
      await sleep(windowMs)
      const after = await backend.usage(['hello'])
      return ['commands', 'executed'].map((key) =>
        Number((((after[key] - before[key]) * DAY_MS) / windowMs).toPrecision(2)),
      )
    })

  const [jobs, jobsExecuted] = await perDay('scheduleIdleJobs')
  const [election, electionExecuted] = await perDay('campaign')
  const library = await load(libraryFolder)
  const { url } = await backend.target()
  const trips = await countRoundTrips(library, name === WAIT ? `${url}?afterFailover=wait` : url)
  return {
    contender,
    workload: label,
    samples: [{ ...trips, jobs, jobsExecuted, election, electionExecuted }],
  }
}

/**
 * The engines are nearly idle, so they run at the same time.
 * @type {import('./index.mjs').Scenario}
 */
export const distantServer = {
  name: 'distant-server',
  title: 'Round trips of everyday calls, and commands a day of idle jobs and an election',
  columns: {
    ...Object.fromEntries(
      Object.entries(CALLS).map(([key, call]) => [key, `${call}: round trips`]),
    ),
    jobs: 'Five idle jobs: commands a day',
    jobsExecuted: 'Five idle jobs: with those in scripts',
    election: 'One election: commands a day',
    electionExecuted: 'One election: with those in scripts',
  },
  budgetMs: 310_000,
  fixedSize: true,
  run: (context) => Promise.all(SERVERS.map((server) => measure(context, server))),
}

const TIMED = /** @type {const} */ (['onceMiss', 'onceHit', 'runTick', 'repeatedTick'])
/** These open the connections and upload the scripts. */
const WARM_UPS = 3

/**
 * The times of one server, with a database or namespace for each build.
 * @param {Context} context
 * @param {(typeof SERVERS)[number]} server
 */
function time(context, { label, engine, start }) {
  return context.scoped(async (scope) => {
    const backend = await start(scope)
    await using stack = new AsyncDisposableStack()
    const cases = []
    for (const contender of context.select(engine, [HOLDFAST])) {
      const { url } = await backend.target()
      const { calls } = stack.use(await connectDistant(await load(contender.build), url))
      cases.push({ contender, workload: label, calls })
    }
    const measure = async ({ calls }) => {
      const id = crypto.randomUUID()
      const times = {}
      for (const name of TIMED) {
        const startedAt = performance.now()
        await calls[name](id)
        times[name] = performance.now() - startedAt
      }
      return times
    }
    for (let turn = 0; turn < WARM_UPS; turn++) for (const each of cases) await measure(each)
    return await context.interleave(cases, { rounds: 20 }, measure)
  })
}

/** @type {import('./index.mjs').Scenario} */
export const distantCalls = {
  name: 'distant-calls',
  title: `Times of once and runTick at a round trip of ${DELAY_MS} ms`,
  columns: Object.fromEntries(TIMED.map((key) => [key, `${CALLS[key]}: ms`])),
  budgetMs: 240_000,
  standalone: true,
  publishesOtherBuilds: true,
  async run(context) {
    const series = []
    for (const server of SERVERS.filter(({ name }) => name !== WAIT))
      series.push(...(await time(context, server)))
    return series
  },
}
