// Libraries that keep a schedule for each row of a table. They use default options unless stated.
import { until } from '../../scripts/servers/until.mjs'
import { entryPoint, libraryFolder } from '../suite/library.mjs'
import { HOLDFAST } from './holdfast.mjs'

/**
 * @typedef {{ id: string, cron: string, timezone: string }} Row
 *
 * @typedef {object} Scheduler
 * @property {(rows: Row[]) => Promise<unknown>} store Stores what an earlier deployment would have.
 * @property {(list: () => Row[], run: (id: string) => void) => Promise<unknown>} start
 *
 * @typedef {object} SchedulerContender
 * @property {string} name
 * @property {'redis' | 'postgres'} engine
 * @property {'holdfast' | 'peer'} kind
 * @property {string[]} [sends] The Redis commands that it sends besides scripts.
 * @property {(url: string, onError: (error: Error) => void) => Promise<Scheduler>} open
 */

const NAME = 'report'
const TEMPLATE = 'template'
const FULL_HISTORY = 20
/** The default of `scheduleEach`. */
const CONCURRENCY = 5

/** Copy the template's record to each id, because 20 real runs of every row would take too long. */
const COPY = {
  async redis(url, ids) {
    const { Redis } = await import('ioredis')
    const client = new Redis(url)
    const keys = await client.keys(`*job*${NAME}:${TEMPLATE}`)
    await Promise.all(
      keys.flatMap((key) => ids.map((id) => client.copy(key, key.replaceAll(TEMPLATE, id)))),
    )
    client.disconnect()
  },
  async postgres(url, ids) {
    const { default: pg } = await import('pg')
    const client = new pg.Client(url)
    await client.connect()
    await client.query(
      `INSERT INTO holdfast.record
       SELECT kind, replace(name, $1, id), identity, sequence, expires_us, value
       FROM holdfast.record, unnest($2::text[]) id WHERE name LIKE '%' || $1`,
      [TEMPLATE, ids],
    )
    await client.end()
  },
}

/** @returns {Promise<Scheduler>} */
async function openHoldfast(engine, url, onError) {
  const { connect } = await import(entryPoint(libraryFolder))
  const { scheduleEach } = await import(entryPoint(libraryFolder, './schedule'))
  const holdfast = await connect(url)
  const reported = (id, matches) =>
    until(async () => (await holdfast.jobs({ prefix: `${NAME}:${id}` })).some(matches), {
      what: `the history of row ${id}`,
      timeoutMs: 60_000,
      everyMs: 50,
    })
  const isFull = ({ runs }) => runs.length === FULL_HISTORY
  return {
    async store(rows) {
      let template = { id: TEMPLATE, everyMs: 100 }
      const options = { list: () => [template], refreshMs: 100, onError }
      const schedules = scheduleEach(holdfast, NAME, options, () => {})
      await reported(TEMPLATE, isFull)
      template = { ...rows[0], id: TEMPLATE }
      await reported(TEMPLATE, ({ schedule }) => schedule.cron === template.cron)
      await schedules.stop()
      const ids = rows.map(({ id }) => id)
      await COPY[engine](url, ids)
      await reported(ids.at(-1), isFull)
    },
    start: (list, run) =>
      scheduleEach(holdfast, NAME, { list, onError }, ({ row }) => run(row.id)).refresh(),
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

/** @returns {SchedulerContender} */
const holdfastOn = (engine) => ({
  name: HOLDFAST,
  engine,
  kind: 'holdfast',
  sends: ['hello'],
  open: (url, onError) => openHoldfast(engine, url, onError),
})

/** @type {SchedulerContender[]} */
export const schedulers = [
  holdfastOn('redis'),
  { name: 'BullMQ', engine: 'redis', kind: 'peer', sends: ['bzpopmin'], open: openBullmq },
  holdfastOn('postgres'),
  { name: 'pg-boss', engine: 'postgres', kind: 'peer', open: openPgBoss },
]
