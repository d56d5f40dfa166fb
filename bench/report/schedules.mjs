// The part of the results page that compares `scheduleEach` with job queues.
import { HOLDFAST } from '../contenders/holdfast.mjs'
import { schedulers } from '../contenders/schedulers.mjs'
import { scheduleRows, TABLES, workloadOf } from '../scenarios/schedule-rows.mjs'
import { backends } from '../suite/backends.mjs'
import { ABOUT_ZERO, formatFigure, inSentence, markdownTable } from './format.mjs'

/** @import { Figures } from './figures.mjs' */

const { name: SCENARIO, columns } = scheduleRows
const TRAFFIC = ['idleCommands', 'idleKb', 'tickCommands', 'tickKb']
const PROCESS = ['lastStartS', 'blockMs', 'heapKb', 'ranHeapKb', 'errors']
const CONTENDERS = schedulers.filter(({ kind }) => kind === 'holdfast' || kind === 'peer')

/** The idle traffic that is subtracted from each cost per tick. */
const IDLE_OF = { tickCommands: 'idleCommands', tickKb: 'idleKb' }

/**
 * Formats a figure. Idle traffic comes in bursts, so its estimate can be off by a minute's worth,
 * and ticks that together cost less cannot be told from zero.
 * @param {Figures} figures
 * @param {string} key
 * @param {string} contender
 * @param {string} workload
 */
function cellOf(figures, key, contender, workload) {
  const values = figures.entry(SCENARIO, contender, workload)?.values ?? {}
  const isNoise = key in IDLE_OF && values[key] * values.ranOnce < values[IDLE_OF[key]]
  return isNoise ? ABOUT_ZERO : formatFigure(figures.value(SCENARIO, key, contender, workload))
}

const measureOf = (table, key) => `${table.label}: ${inSentence(columns[key])}`

/**
 * Compares this build with those of `--against`, except in times, which need alternating rounds.
 * @param {Figures} figures
 */
function buildSections(figures) {
  const { large } = TABLES
  const entries = figures.entries(SCENARIO).filter(({ kind }) => kind === 'against')
  const others = [...new Set(entries.map(({ contender }) => contender))]
  if (others.length === 0) return []
  const rowOf = (engine, table, key) => {
    const workload = workloadOf({ engine }, table)
    const cell = (name) => cellOf(figures, key, name, workload)
    const ratios = figures.entry(SCENARIO, HOLDFAST, workload)?.toAgainst
    const ratio = (name, index) =>
      [HOLDFAST, name].map(cell).includes(ABOUT_ZERO) ? '–' : formatFigure(ratios?.[index][key])
    return [
      `${backends[engine].label}, ${measureOf(table, key)}`,
      cell(HOLDFAST),
      ...others.flatMap((name, index) => [cell(name), ratio(name, index)]),
    ]
  }
  const keys = ['heapKb', 'ranHeapKb', 'tickCommands']
  return [
    '### Beside other builds',
    markdownTable([
      ['Measure', 'This build', ...others.flatMap((name) => [name, 'Ratio'])],
      ...['redis', 'postgres'].flatMap((engine) => keys.map((key) => rowOf(engine, large, key))),
    ]),
    figures.source([SCENARIO]),
    "The builds are measured one after the other on the same machine. The ratio is this build's figure divided by the other's. A command on PostgreSQL is a statement. The last start is not compared here, because that takes [alternating rounds](../README.md#comparing-builds).",
  ]
}

/**
 * @param {Figures} figures
 * @returns {(string | false)[]} Blocks of Markdown.
 */
export function scheduleSections(figures) {
  const { small, large, paused, wide, distinct, limit } = TABLES
  const cell = (key, contender, table) =>
    cellOf(figures, key, contender.name, workloadOf(contender, table))
  const rowsOf = (table, keys) =>
    keys.map((key) => [
      measureOf(table, key),
      ...CONTENDERS.map((contender) => cell(key, contender, table)),
    ])
  const own = (key, table) => cell(key, { name: HOLDFAST, engine: 'redis' }, table)
  return [
    '## A schedule for each row',
    markdownTable([
      ['Measure', ...CONTENDERS.map(({ name, engine }) => `${backends[engine].label}: ${name}`)],
      ...[small, large].flatMap((table) => rowsOf(table, [...TRAFFIC, ...PROCESS])),
      ...rowsOf(wide, ['idleCommands', 'tickCommands']),
    ]),
    figures.source([SCENARIO]),
    "Three replicas run an empty job for each row. The rows are daily and spread over all time zones, and all share one tick. Lower is better. Each last start is that of a single tick, and can vary by half between runs. The scenario fails unless every row runs exactly once. Traffic is the total of all replicas, without the application's query for its rows. A tick includes the read that Holdfast makes a minute after a write. Idle traffic is estimated from a later minute and subtracted, so the cost of a tick is shown as about 0 if the ticks of all rows together cost less than an idle minute. Blocks of the event loop are in CPU time, and they and the heap are those of the worst replica.",
    'Holdfast starts with 20 stored runs for each row. BullMQ and pg-boss start with their own copy of each schedule, and no earlier runs. BullMQ runs five jobs at a time in each replica, as Holdfast does. pg-boss fetches batches of 200, and checks for due schedules every 30 seconds.',
    `On Redis, starting ${distinct.label} and time zones blocks the event loop for at most ${own('blockMs', distinct)} ms, and takes ${own('heapKb', distinct)} KB of heap per row. One process that has run all of ${limit.label} has ${own('heapMb', limit)} MB of heap, and its RSS peaks at ${own('peakRssMb', limit)} MB. With ${paused.label}, three replicas start ${own('startsPerS', paused)} runs a second in total.`,
    ...buildSections(figures),
  ]
}
