import { setTimeout as sleep } from 'node:timers/promises'
import { schedulers } from '../contenders/schedulers.mjs'
import { distinctRows, rowsDueAt } from '../contenders/stored-rows.mjs'
import { backends } from '../suite/backends.mjs'
import { machineCpuMs } from '../suite/cpu.mjs'
import { Resources } from '../suite/resources.mjs'
import { MIN_ROUNDS, sum } from '../suite/statistics.mjs'
import { startProcess, Workers } from '../suite/workers.mjs'

/** @import { SchedulerContender } from '../contenders/schedulers.mjs' */
/** @import { Context } from '../suite/context.mjs' */

/**
 * @typedef {object} Table
 * @property {string} label
 * @property {number} rows
 * @property {number} replicas
 * @property {number} [leadMs] The time to store the rows and start. Without it, each row is new and
 *   has a timing of its own, and only the start is measured.
 * @property {number} [paused] Further rows, which are paused and not due.
 * @property {true} [memoryOnly]
 * @property {true} [rush] Measures the costs up to the end of the runs, and no idle traffic.
 */

/** @type {Record<string, Table>} */
export const TABLES = {
  small: { label: '1,000 rows', rows: 1000, replicas: 3, leadMs: 10_000 },
  large: { label: '10,000 rows', rows: 10_000, replicas: 3, leadMs: 30_000 },
  paused: {
    label: '500 rows beside 500 paused ones',
    rows: 500,
    paused: 500,
    replicas: 3,
    leadMs: 12_000,
  },
  wide: { label: '1,000 rows, ten replicas', rows: 1000, replicas: 10, leadMs: 20_000 },
  distinct: { label: '10,000 new rows with distinct timings', rows: 10_000, replicas: 3 },
  limit: { label: '50,000 rows', rows: 50_000, replicas: 1, leadMs: 30_000, memoryOnly: true },
}

const MINUTE_MS = 60_000
const HALF_DAY_MS = 43_200_000
/** Holdfast reads a record again a minute after writing it, which is part of the cost of a tick. */
const REREAD_MS = 65_000
/** The time for the last runs to be recorded, and for the other replicas to read them. */
const SETTLE_MS = 1000

/** @type {(contender: Pick<SchedulerContender, 'engine'>, table: Table) => string} */
export const workloadOf = ({ engine }, { label }) => `${backends[engine].label}: ${label}`

/** The replicas of one contender, with a server of their own so that their traffic is separate. */
class Service {
  #server
  #relay
  #contender
  /** @type {Workers} */
  replicas

  /**
   * @param {Resources} scope
   * @param {SchedulerContender} contender
   * @param {number} replicas
   */
  async open(scope, contender, replicas) {
    this.#contender = contender
    this.#server = await backends[contender.engine].start(scope, { countStatements: true })
    this.#relay = await scope.relay((await this.#server.target()).url)
    this.replicas = await this.launch(scope, replicas)
  }

  /** @type {(scope: Resources, count: number) => Promise<Workers>} */
  async launch(scope, count) {
    const { name, engine } = this.#contender
    const job = { contender: name, engine, url: this.#relay.url }
    const processes = Array.from({ length: count }, () => startProcess(scope, 'scheduler.mjs', job))
    await Promise.all(processes.map(({ receive }) => receive()))
    return new Workers(this.#contender, this.#server, job, processes)
  }

  async traffic() {
    const [at, bytes] = [Date.now(), this.#relay.totalBytes]
    const { commands, cpuUs } = await this.#server.usage(this.#contender.sends)
    return { at, bytes, commands, serverMs: cpuUs / 1000 }
  }

  /** The traffic so far, with the CPU time of the replicas, the whole scenario and the machine. */
  async usage() {
    const traffic = await this.traffic()
    const clientMs = sum((await this.replicas.run('cpu')).map(({ cpuMs }) => cpuMs))
    const { user, system } = process.cpuUsage()
    const ownMs = clientMs + traffic.serverMs + (user + system) / 1000
    return { ...traffic, clientMs, ownMs, ...machineCpuMs() }
  }

  /** The highest figures of any replica. */
  async memory() {
    const reports = await this.replicas.run('memory')
    const highest = (key) => Math.max(...reports.map((report) => report[key]))
    return { heap: highest('heap'), peakRss: highest('peakRss') }
  }

  /** Resolves to the longest block of an event loop, once the start-up traffic ends or `tick` comes. */
  async start(rows, tick = Number.POSITIVE_INFINITY) {
    await this.replicas.run('start', { table: JSON.stringify(rows) })
    let before
    do {
      before = this.#relay.totalBytes
      await sleep(2000)
    } while (this.#relay.totalBytes - before > 50_000 && Date.now() < tick)
    return Math.max(...(await this.replicas.run('started')).map(({ blockMs }) => blockMs))
  }

  /** Resolves to the time of the last start. */
  async awaitRuns(count) {
    for (;;) {
      const reports = await this.replicas.run('progress')
      const lastStartAt = Math.max(...reports.map((report) => report.lastStartAt))
      if (sum(reports.map(({ runs }) => runs)) >= count) return lastStartAt
      if (lastStartAt > 0 && Date.now() > lastStartAt + 2 * MINUTE_MS) {
        throw new Error(`${this.#contender.name} did not run every tick.`)
      }
      await sleep(500)
    }
  }

  /** Throws unless each row has run exactly once. */
  async outcomes(rows) {
    const reports = await this.replicas.run('outcomes')
    const ran = reports.flatMap((report) => report.ran)
    const { size } = new Set(ran)
    const { name } = this.#contender
    if (ran.length !== rows || size !== rows) {
      throw new Error(`${name} made ${ran.length} runs for ${size} of ${rows} rows.`)
    }
    const errors = reports.flatMap((report) => report.errors)
    if (errors.length > 0) console.error(`${name} reported: ${errors[0]}`)
    return { ranOnce: size, errors: errors.length }
  }
}

/** pg-boss has ticks at whole minutes only. */
function tickAfter(leadMs, { name }) {
  const stepMs = name === 'pg-boss' ? MINUTE_MS : 1000
  return Math.ceil((Date.now() + leadMs) / stepMs) * stepMs
}

/** Stores the table as an earlier deployment would have left it. Resolves to its rows and tick. */
async function storeTable(context, service, contender, table) {
  return await context.scoped(async (scope) => {
    const earlier = await service.launch(scope, 1)
    const later = tickAfter(HALF_DAY_MS, contender)
    const paused = table.paused ? rowsDueAt(later, context.scaled(table.paused), 'paused') : []
    if (table.paused) {
      await earlier.run('store', { rows: paused, tick: later })
      await earlier.run('pause', { rows: paused })
    }
    const tick = tickAfter(table.leadMs, contender)
    const due = rowsDueAt(tick, context.scaled(table.rows), 'tenant')
    await earlier.run('store', { rows: due, tick })
    return { list: [...due, ...paused], tick }
  })
}

/**
 * Starts a service and runs one tick of every row. The figures that follow only count traffic, so
 * they are measured in the background, while the next service has the machine.
 * @param {Context} context
 * @param {SchedulerContender} contender
 * @param {Table} table
 * @returns {Promise<{ sample: Promise<object> }>}
 */
async function measure(context, contender, table) {
  context.log(`${contender.name} on ${workloadOf(contender, table)}`)
  const rows = context.scaled(table.rows)
  const scope = new Resources()
  context.defer(() => scope.close())
  const service = new Service()
  await service.open(scope, contender, table.replicas)
  const empty = await service.memory()
  const { list, tick } = table.leadMs
    ? await storeTable(context, service, contender, table)
    : { list: distinctRows(rows) }
  const perRow = ({ heap }) => (heap - empty.heap) / list.length / 1000
  const blockMs = await service.start(list, tick)
  const started = { blockMs, heapKb: perRow(await service.memory()) }
  if (!tick) {
    await scope.close()
    return { sample: Promise.resolve(started) }
  }
  if (Date.now() > tick - 1000 && !table.memoryOnly) {
    // The machine is too slow for this lead.
    await scope.close()
    return await measure(context, contender, { ...table, leadMs: 2 * table.leadMs })
  }
  await sleep(Math.max(0, tick - 1000 - Date.now()))
  const before = await service.usage()
  const lastStartS = ((await service.awaitRuns(rows)) - tick) / 1000
  const speed = { lastStartS, startsPerS: rows / lastStartS }
  const finish = async () => {
    const measureCosts = table.rush ? measureRush : measureTraffic
    const skipsTraffic = table.memoryOnly || table.paused
    const traffic = skipsTraffic ? {} : await measureCosts(context, service, before, rows)
    const memory = await service.memory()
    const outcomes = await service.outcomes(rows)
    await scope.close()
    const totals = { heapMb: memory.heap / 1e6, peakRssMb: memory.peakRss / 1e6 }
    return { ...started, ...speed, ...traffic, ranHeapKb: perRow(memory), ...totals, ...outcomes }
  }
  const sample = finish()
  // The scenario awaits it at its end.
  sample.catch(() => {})
  return { sample }
}

/** Divides the costs since `before` between the rows, and finds what else the machine did. */
async function measureRush(context, service, before, rows) {
  await sleep(context.limit(SETTLE_MS))
  const after = await service.usage()
  const used = (key) => after[key] - before[key]
  return {
    rowCommands: used('commands') / rows,
    rowKb: used('bytes') / rows / 1000,
    rowCpuMs: used('clientMs') / rows,
    otherLoad: (100 * Math.max(0, used('busyMs') - used('ownMs'))) / used('totalMs'),
  }
}

/** Divides the traffic since `before` between the ticks and the idle time. */
async function measureTraffic(context, service, before, rows) {
  await sleep(context.scaled(REREAD_MS))
  const settled = await service.traffic()
  await sleep(context.scaled(MINUTE_MS))
  const after = await service.traffic()
  const idlePerMs = (key) => (after[key] - settled[key]) / (after.at - settled.at)
  const perTick = (key) =>
    (settled[key] - before[key] - idlePerMs(key) * (settled.at - before.at)) / rows
  return {
    idleCommands: idlePerMs('commands') * MINUTE_MS,
    idleKb: (idlePerMs('bytes') * MINUTE_MS) / 1000,
    tickCommands: perTick('commands'),
    tickKb: perTick('bytes') / 1000,
  }
}

/**
 * @param {Context} context
 * @param {[Table, SchedulerContender[]][]} plan
 */
async function measureInTurn(context, plan) {
  const pending = []
  for (const [table, contenders] of plan) {
    for (const contender of contenders) {
      const { sample } = await measure(context, contender, table)
      pending.push({ contender, workload: workloadOf(contender, table), sample })
    }
  }
  return pending
}

/** @type {import('./index.mjs').Scenario} */
export const scheduleRows = {
  name: 'schedule-rows',
  title: 'A schedule for each row of a table, beside BullMQ and pg-boss',
  columns: {
    idleCommands: 'Idle commands a minute',
    idleKb: 'Idle KB a minute',
    tickCommands: 'Commands per tick',
    tickKb: 'KB per tick',
    lastStartS: 'Last start, s',
    startsPerS: 'Starts a second',
    blockMs: 'Longest block at start, ms',
    heapKb: 'Heap per row after start, KB',
    ranHeapKb: 'Heap per row after its run, KB',
    heapMb: 'Heap, MB',
    peakRssMb: 'Peak RSS, MB',
    ranOnce: 'Rows that ran once',
    errors: 'Errors',
  },
  unsteady: ['lastStartS', 'startsPerS'],
  budgetMs: 900_000,
  fixedSize: true,
  standalone: true,
  async run(context) {
    const { small, large, paused, wide, distinct, limit } = TABLES
    const all = schedulers.filter((contender) => context.includes(contender))
    const ofKind = (...kinds) => all.filter(({ kind }) => kinds.includes(kind))
    const onRedis = (contenders) => contenders.filter(({ engine }) => engine === 'redis')
    const timed = await measureInTurn(context, [
      [small, ofKind('holdfast', 'peer')],
      [large, ofKind('holdfast', 'against', 'peer')],
      [paused, onRedis(ofKind('holdfast', 'against'))],
      [wide, ofKind('holdfast')],
    ])
    // The published figures of these do not depend on the load, so they share the machine.
    const untimed = await Promise.all([
      measureInTurn(context, [
        [wide, ofKind('peer')],
        [distinct, onRedis(ofKind('holdfast'))],
      ]),
      measureInTurn(context, [[limit, onRedis(ofKind('holdfast'))]]),
    ])
    return await Promise.all(
      [...timed, ...untimed.flat()].map(async ({ sample, ...series }) => ({
        ...series,
        samples: [await sample],
      })),
    )
  },
}

/** The rows of `schedule-rush-*`, by engine. Their ticks take about equally long. */
export const RUSH_ROWS = { redis: 2000, postgres: 1000 }

/**
 * The duration of one tick varies by half between runs of one build, so builds and options are
 * compared in alternating rounds.
 * @type {import('./index.mjs').Scenario[]}
 */
export const scheduleRushes = Object.entries(RUSH_ROWS).map(([engine, rows]) => ({
  name: `schedule-rush-${engine}`,
  title: `Many rows on one tick on ${backends[engine].label}, with each build and concurrency in turn`,
  columns: {
    lastStartS: 'Last start, s',
    rowCommands: 'Commands per row',
    rowKb: 'KB per row',
    rowCpuMs: 'Client CPU per row, ms',
    otherLoad: 'Other load, %',
    ranOnce: 'Rows that ran once',
    errors: 'Errors',
  },
  totals: ['errors'],
  unsteady: ['lastStartS', 'rowCpuMs'],
  budgetMs: 900_000,
  fixedSize: true,
  standalone: true,
  run(context) {
    const table = {
      label: 'one tick',
      rows,
      replicas: 3,
      leadMs: context.limit(14_000),
      rush: true,
    }
    const cases = schedulers
      .filter((each) => each.engine === engine && each.kind !== 'peer' && context.includes(each))
      .map((contender) => ({ contender }))
    const plan = { rounds: MIN_ROUNDS, minRounds: MIN_ROUNDS }
    return context.interleave(cases, plan, async ({ contender }) => {
      const { sample } = await measure(context, contender, table)
      return await sample
    })
  },
}))
