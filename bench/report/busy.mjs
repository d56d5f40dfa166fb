// The part of the results page that shows a busy lock with default options, beside other builds.
import { HANDOVER, HOLDFAST } from '../contenders/holdfast.mjs'
import { BURSTS, busyScenarios, manyBusyLocks } from '../scenarios/busy.mjs'
import { CALM, DISTANT, HOT, HOTTER, NEARBY, WORK_MS } from '../scenarios/loads.mjs'
import { invert } from '../suite/statistics.mjs'
import { formatFigure, formatValue, markdownTable, ratioCell } from './format.mjs'

/** @import { Figures } from './figures.mjs' */
/** @typedef {{ label: string, scenario: string, key: string, workload?: string }} Row */

/** These are totals, and are shown as a share of all calls. */
const COUNTS = ['unserved', 'overtaken']

/**
 * A row for each engine and measure.
 * @param {import('../scenarios/loads.mjs').Load} load
 * @param {string} description
 * @param {Record<string, string>} measures Labels by key.
 * @returns {Row[]}
 */
const rowsOf = (load, description, measures) =>
  busyScenarios.flatMap(({ name, label }) =>
    Object.entries(measures).map(([key, measure]) => ({
      label: `${label}, ${description}: ${measure}`,
      scenario: name,
      key,
      workload: load.label,
    })),
  )

const atRate = (load, measures) => rowsOf(load, `${load.perSecond} calls/s`, measures)
const P99 = { p99Ms: 'p99 ms' }
const UNSERVED = { unserved: 'unserved' }
const RATE = { perSecond: 'calls/s' }

/**
 * @param {Figures} figures
 * @param {Row} row
 * @param {string} contender
 */
function cell(figures, { scenario, key, workload }, contender) {
  const values = figures.entry(scenario, contender, workload)?.values
  return values && COUNTS.includes(key)
    ? `${formatValue(values[key])} of ${formatValue(values.calls)}`
    : formatFigure(figures.value(scenario, key, contender, workload))
}

/** @typedef {{ header: string, contender: string, ratiosOf: (row: Row) => object | undefined }} Other */

/**
 * A section with the rows that were measured, or nothing if none was.
 * @param {Figures} figures
 * @param {{ title: string, rows: Row[], note: string, others?: Other[] }} section `others` are
 *   compared with the default options, besides the other builds.
 */
function comparison(figures, { title, rows, note, others = [] }) {
  const measured = rows.filter(({ scenario, workload }) =>
    figures.entry(scenario, HOLDFAST, workload),
  )
  if (measured.length === 0) return []
  const scenarios = measured.map(({ scenario }) => scenario)
  const compared = [
    ...figures.otherBuilds(scenarios).map((build) => ({
      header: build,
      contender: `${HOLDFAST} ${build}`,
      ratiosOf: ({ scenario, workload }) => figures.toBuild(scenario, build, HOLDFAST, workload),
    })),
    ...others,
  ]
  return [
    `### ${title}`,
    markdownTable([
      ['Measure', 'Holdfast', ...compared.flatMap(({ header }) => [header, `÷ ${header}`])],
      ...measured.map((row) => [
        row.label,
        cell(figures, row, HOLDFAST),
        ...compared.flatMap(({ contender, ratiosOf }) => [
          cell(figures, row, contender),
          ratioCell(hasRatio(row) ? ratiosOf(row)?.[row.key] : undefined),
        ]),
      ]),
    ]),
    figures.sources(scenarios),
    note,
  ]
}

/** @param {Row} row Counts and shares can be zero, and `growth` is a ratio already. */
const hasRatio = ({ key }) => /(Ms|Us|perSecond)$/.test(key)

/**
 * @param {Figures} figures
 * @returns {Other}
 */
const alwaysHandingOver = (figures) => ({
  header: '`handover: true`',
  contender: HANDOVER,
  ratiosOf({ scenario, key, workload }) {
    const ratio = figures.entry(scenario, HANDOVER, workload)?.toDefaults?.[key]
    return ratio && { [key]: invert(ratio) }
  },
})

/**
 * @param {Figures} figures
 * @returns {(string | false)[]} Blocks of Markdown.
 */
export function busySections(figures) {
  const sections = [
    {
      title: 'Near saturation',
      rows: [HOT, HOTTER].flatMap((load) => atRate(load, { ...P99, ...UNSERVED })),
      others: [alwaysHandingOver(figures)],
      note: `Calls arrive at random times, as in [the service loads](#what-a-service-sees), and hold the lock for ${WORK_MS} ms. The 99th percentile of the wait is the median of ${HOT.rounds} rounds, and varies between runs.`,
    },
    {
      title: 'Short work',
      rows: [
        ...rowsOf(DISTANT, `${DISTANT.roundTripMs} ms away`, RATE),
        ...rowsOf(NEARBY, 'nearby', RATE),
      ],
      note: `${DISTANT.processes * DISTANT.callers} callers acquire the lock in a loop, and hold it for ${DISTANT.workMs} ms. For a distant server, a relay delays each reply.`,
    },
    {
      title: 'An unsaturated lock',
      rows: atRate(CALM, { medianMs: 'median ms', overtaken: 'overtaken' }),
      note: `Each call holds the lock for ${WORK_MS} ms. A call is overtaken if a later one starts first. Even in strict order, that happens if two calls reach the server at almost the same time.`,
    },
    {
      title: 'Many busy locks',
      rows: Object.entries(manyBusyLocks.columns).map(([key, label]) => ({
        label,
        scenario: manyBusyLocks.name,
        key,
      })),
      note: `One process uses Redis at a round trip of ${DISTANT.roundTripMs} ms. It visits the locks in turn, up to ${BURSTS.atOnce} at a time, with a burst of ${BURSTS.calls} calls that do no work. CPU time is the client's, per call. If every lock stays behind between its bursts, ${100 - 100 / BURSTS.calls}% of the calls are handed over.`,
    },
  ].flatMap((section) => comparison(figures, section))
  if (sections.length === 0) return []
  return [
    '## A busy lock',
    `While a mutex is behind, [its callers in one process pass it on](../../docs/guides/busy-lock.md). Every build has its default options, and ${HOT.processes} processes share one lock, unless stated. Builds take turns, and each ratio is the median of the ratios within a round.`,
    ...sections,
  ]
}
