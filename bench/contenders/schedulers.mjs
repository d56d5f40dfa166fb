// Libraries that keep a schedule for each row of a table. They use default options unless stated.
import { against, entryPoint, libraryFolder } from '../suite/library.mjs'
import { HOLDFAST } from './holdfast.mjs'
import { storeHistories } from './stored-rows.mjs'

/**
 * @typedef {{ id: string, cron: string, timezone: string }} Row
 *
 * @typedef {object} Scheduler
 * @property {(rows: Row[], tick: number) => Promise<unknown>} store Stores what an earlier
 *   deployment would have, for daily rows that are next due at `tick`.
 * @property {(id: string) => Promise<unknown>} [pause]
 * @property {(list: () => Row[], run: (id: string) => void) => Promise<unknown>} start
 *
 * @typedef {object} SchedulerContender
 * @property {string} name
 * @property {'redis' | 'postgres'} engine
 * @property {'holdfast' | 'against' | 'variant' | 'peer'} kind
 * @property {string} [counterpart] For an `--against` build, the same contender of this build.
 * @property {string} [withDefaults] For a variant, the same build with default options.
 * @property {string[]} [sends] The Redis commands that it sends besides scripts.
 * @property {(url: string, onError: (error: Error) => void) => Promise<Scheduler>} open
 */

const NAME = 'report'
/** The default of `scheduleEach`. */
export const CONCURRENCY = 5
export const HIGH_CONCURRENCY = 50
export const CONCURRENT = `${HOLDFAST}, concurrency ${HIGH_CONCURRENCY}`

/** @returns {Promise<Scheduler>} */
async function openHoldfast(build, options, url, onError) {
  const { connect } = await import(entryPoint(build))
  const { scheduleEach } = await import(entryPoint(build, './schedule'))
  const holdfast = await connect(url)
  return {
    store: (rows, tick) => storeHistories(holdfast, { url, family: NAME, rows, tick }),
    pause: (id) => holdfast.pauseJob(`${NAME}:${id}`),
    start: (list, run) =>
      scheduleEach(holdfast, NAME, { ...options, list, onError }, ({ row }) =>
        run(row.id),
      ).refresh(),
  }
}

/** @returns {Promise<Scheduler>} */
async function openBullmq(url, onError) {
  const { Queue, Worker } = await import('bullmq')
  const { hostname: host, port } = new URL(url)
  const connection = { host, port: Number(port) }
  return {
    async store(rows) {
      const queue = new Queue(NAME, { connection }).on('error', onError)
      await Promise.all(
        rows.map(({ id, cron, timezone }) =>
          queue.upsertJobScheduler(id, { pattern: cron, tz: timezone }, { data: { id } }),
        ),
      )
    },
    start: (_, run) =>
      new Worker(NAME, async ({ data }) => run(data.id), { connection, concurrency: CONCURRENCY })
        .on('error', onError)
        .waitUntilReady(),
  }
}

/** @returns {Promise<Scheduler>} */
async function openPgBoss(url, onError) {
  const { PgBoss } = await import('pg-boss')
  const boss = new PgBoss(url).on('error', onError)
  return {
    async store(rows) {
      await boss.start()
      await boss.createQueue(NAME)
      const store = ({ id, cron, timezone }) =>
        boss.schedule(NAME, cron, { id }, { key: id, tz: timezone })
      // A longer queue for the pool would exceed its connection timeout.
      for (let first = 0; first < rows.length; first += 100) {
        await Promise.all(rows.slice(first, first + 100).map(store))
      }
    },
    async start(_, run) {
      await boss.start()
      // By default, a worker fetches one job every two seconds.
      await boss.work(NAME, { batchSize: 200, burstWhenBatchFull: true }, async (jobs) => {
        for (const { data } of jobs) run(data.id)
      })
    },
  }
}

/**
 * Other builds go first, so that the reads which follow this build's tick cannot slow theirs.
 * @returns {SchedulerContender[]}
 */
function holdfastOn(engine) {
  const using = (build, options = {}) => ({
    engine,
    sends: ['hello'],
    open: (url, onError) => openHoldfast(build, options, url, onError),
  })
  const others = against.map(({ folder, label }) => ({
    ...using(folder),
    name: `${HOLDFAST} ${label}`,
    kind: 'against',
    counterpart: HOLDFAST,
  }))
  return [
    ...others,
    { ...using(libraryFolder), name: HOLDFAST, kind: 'holdfast' },
    {
      ...using(libraryFolder, { concurrency: HIGH_CONCURRENCY }),
      name: CONCURRENT,
      kind: 'variant',
      withDefaults: HOLDFAST,
    },
  ]
}

/** @type {SchedulerContender[]} */
export const schedulers = [
  ...holdfastOn('redis'),
  { name: 'BullMQ', engine: 'redis', kind: 'peer', sends: ['bzpopmin'], open: openBullmq },
  ...holdfastOn('postgres'),
  { name: 'pg-boss', engine: 'postgres', kind: 'peer', open: openPgBoss },
]
