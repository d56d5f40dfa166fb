// The part of the results page that compares `scheduleEach` with job queues.
import { HOLDFAST } from '../contenders/holdfast.mjs'
import { schedulers } from '../contenders/schedulers.mjs'
import { scheduleRows, TABLES, workloadOf } from '../scenarios/schedule-rows.mjs'
import { backends } from '../suite/backends.mjs'
import { formatFigure, markdownTable } from './format.mjs'

/** @import { Figures } from './figures.mjs' */

const { name: SCENARIO, columns } = scheduleRows
const TRAFFIC = ['idleCommands', 'idleKb', 'tickCommands', 'tickKb']
const PROCESS = ['lastStartS', 'blockMs', 'heapKb', 'ranHeapKb', 'errors']
const CONTENDERS = schedulers.filter(({ kind }) => kind !== 'against')

const measureOf = (table, key) =>
  `${table.label}: ${columns[key].replace(/^\w(?=[a-z])/, (first) => first.toLowerCase())}`

/**
 * Compares this build with those of `--against`.
 * @param {Figures} figures
 */
function buildSections(figures) {
  const { large, paused } = TABLES
  const entries = figures.entries(SCENARIO).filter(({ kind }) => kind === 'against')
  const others = [...new Set(entries.map(({ contender }) => contender))]
  if (others.length === 0) return []
  const rowOf = (engine, table, key) => {
    const workload = workloadOf({ engine }, table)
    const cell = (name) => formatFigure(figures.value(SCENARIO, key, name, workload))
    const ratios = figures.entry(SCENARIO, HOLDFAST, workload)?.toAgainst
    return [
      `${backends[engine].label}, ${measureOf(table, key)}`,
      cell(HOLDFAST),
      ...others.flatMap((name, index) => [cell(name), formatFigure(ratios?.[index][key])]),
    ]
  }
  const keys = ['heapKb', 'ranHeapKb', 'tickCommands', 'lastStartS']
  return [
    '### Beside other builds',
    markdownTable([
      ['Measure', 'This build', ...others.flatMap((name) => [name, 'Ratio'])],
      ...['redis', 'postgres'].flatMap((engine) => keys.map((key) => rowOf(engine, large, key))),
      rowOf('redis', paused, 'startsPerS'),
    ]),
    "These figures come from the same run, whose rows are spread over all time zones. The ratio is this build's figure divided by the other's. Starts a second are the total of three replicas, and higher is better. A command on PostgreSQL is a statement. The last start is that of a single tick, so [alternating rounds](../README.md#comparing-builds) compare it more reliably.",
  ]
}

/**
 * @param {Figures} figures
 * @param {string} provenance When and where the scenario was measured.
 * @returns {string[]} Blocks of Markdown.
 */
export function scheduleSections(figures, provenance) {
  const { small, large, wide, distinct, limit } = TABLES
  const cell = (key, contender, table) =>
    formatFigure(figures.value(SCENARIO, key, contender.name, workloadOf(contender, table)))
  const rowsOf = (table, keys) =>
    keys.map((key) => [
      measureOf(table, key),
      ...CONTENDERS.map((contender) => cell(key, contender, table)),
    ])
  const own = (key, table) => cell(key, { name: HOLDFAST, engine: 'redis' }, table)
  return [
    '## A schedule for each row',
    provenance,
    markdownTable([
      ['Measure', ...CONTENDERS.map(({ name, engine }) => `${backends[engine].label}: ${name}`)],
      ...[small, large].flatMap((table) => rowsOf(table, [...TRAFFIC, ...PROCESS])),
      ...rowsOf(wide, ['idleCommands', 'tickCommands']),
    ]),
    "Three replicas run an empty job for each row, and all rows share one tick. Lower is better. The scenario fails unless every row runs exactly once. Traffic is the total of all replicas, without the application's query for its rows. A tick includes the read that Holdfast makes a minute after a write. Idle traffic is estimated from a later minute and subtracted, so a cost per tick near zero is imprecise and can be negative. Blocks of the event loop are in CPU time, and they and the heap are those of the worst replica.",
    'Holdfast starts with 20 stored runs for each row. BullMQ and pg-boss start with their own copy of each schedule, and no earlier runs. BullMQ runs five jobs at a time in each replica, as Holdfast does. pg-boss fetches batches of 200, and checks for due schedules every 30 seconds.',
    `On Redis, starting ${distinct.label} and time zones blocks the event loop for at most ${own('blockMs', distinct)} ms, and takes ${own('heapKb', distinct)} KB of heap per row. One process that has run all of ${limit.label} has ${own('heapMb', limit)} MB of heap, and its RSS peaks at ${own('peakRssMb', limit)} MB.`,
    ...buildSections(figures),
  ]
}
