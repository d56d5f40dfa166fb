// The parts of the results page that describe delays under load, and running costs.
import { HANDOVER, HOLDFAST, WAIT } from '../contenders/holdfast.mjs'
import { runningCosts } from '../scenarios/costs.mjs'
import { HOT, HOTTER, KNOWN, KNOWN_NAMES, NEW, SATURATION, SPREAD } from '../scenarios/loads.mjs'
import { SERVICE_ENGINES } from '../scenarios/service.mjs'
import { backends } from '../suite/backends.mjs'
import { formatFigure, formatValue, markdownTable } from './format.mjs'
import { SERVICE } from './groups.mjs'

/** @import { Figures } from './figures.mjs' */

/** The share of the saturation rate from which the page calls an engine close to it. */
const NEAR_SATURATION = 0.7

/**
 * @param {string} text
 * @param {import('../suite/entries.mjs').Entry['values']} values
 */
function withUnserved(text, { unserved, calls }) {
  return unserved > 0 ? `${text}, **${unserved}/${calls} unserved**` : text
}

/** @param {import('../suite/entries.mjs').Entry} [entry] */
function delayCell(entry) {
  if (!entry) return '–'
  const { medianMs, p99Ms } = entry.values
  const delays = `${formatValue(medianMs)} / ${formatValue(p99Ms)}`
  return withUnserved(delays, entry.values)
}

/**
 * The calls per second at which one lock saturates, or `NaN` if that was not measured.
 * @param {Figures} figures
 * @param {string} engine
 */
function saturationOf(figures, engine, contender = HOLDFAST) {
  return Math.round(
    figures.value(`${engine}-service`, 'perSecond', contender, SATURATION.label)?.median,
  )
}

/** @typedef {[header: string, cell: (engine: string, contender: string) => string]} Column */

/**
 * A table with a row for each lock that has a figure in one of the columns.
 * @param {Figures} figures
 * @param {Column[]} columns
 */
function lockTable(figures, columns) {
  const rows = Object.keys(SERVICE_ENGINES).flatMap((engine) => {
    const entries = figures.entries(`${engine}-service`)
    // Only this load has every contender, so it determines their order.
    const hot = entries.filter(({ workload }) => workload === HOT.label)
    return [...new Set([...hot, ...entries].map(({ contender }) => contender))]
      .map((name) => [
        `${backends[engine].label}: ${name}`,
        ...columns.map(([, cell]) => cell(engine, name)),
      ])
      .filter(([, ...cells]) => cells.some((cell) => cell !== '–'))
  })
  return markdownTable([['Lock', ...columns.map(([header]) => header)], ...rows])
}

/**
 * @param {Figures} figures
 * @param {import('../scenarios/loads.mjs').Load[]} loads
 * @param {(entry: import('../suite/entries.mjs').Entry) => string} format
 * @returns {Column[]}
 */
function loadColumns(figures, loads, format) {
  return loads.map(({ perSecond, label }) => [
    `${perSecond} calls/s on ${label}`,
    (engine, name) => {
      const entry = figures.entry(`${engine}-service`, name, label)
      return entry ? format(entry) : '–'
    },
  ])
}

/** @param {Figures} figures */
function delays(figures) {
  return lockTable(figures, [
    ...loadColumns(figures, [SPREAD, HOT], delayCell),
    ['Saturation, calls/s', (engine, name) => formatValue(saturationOf(figures, engine, name))],
  ])
}

/** @param {Figures} figures */
function lightLoad(figures) {
  const columns = loadColumns(figures, [NEW, KNOWN], ({ values, intervals }) => {
    const [low, high] = intervals.medianMs ?? []
    return withUnserved(formatFigure({ median: values.medianMs, low, high }), values)
  })
  return [
    '### A light load',
    `The median delay in milliseconds if one process makes the calls, so that they rarely compete for the CPU. A new name, such as \`order:123\`, is used once. A known name is one of ${KNOWN_NAMES} that were used moments ago. Compare Holdfast with the other locks of this table. The ratios [without contention](#without-contention) are for reused names and other baselines.`,
    lockTable(figures, columns),
    figures.source(SERVICE),
  ]
}

/** @param {Figures} figures */
function cpuTime(figures) {
  const columns = loadColumns(figures, [NEW, KNOWN, SPREAD, HOT], ({ values }) =>
    [values.clientCpuUs, values.serverCpuUs].map((us) => formatValue(us && us / 1000)).join(' / '),
  )
  return [
    '### CPU time per call',
    "Milliseconds per served call, as client / server. They include the benchmark's timers and the server's background work, which weigh most at a light load. SQLite has no server.",
    lockTable(figures, columns),
    figures.source(SERVICE),
  ]
}

const ROUNDS = `Warmed-up processes [take turns](../README.md#service-loads), and each figure is the median of the rounds, except that unserved calls are summed. A turn lasts ${HOT.durationMs / 1000} seconds at ${HOT.perSecond} calls a second, and ${HOTTER.durationMs / 1000} at ${HOTTER.perSecond}. "${HANDOVER}" sets \`handover: true\` in every process, so that it hands over at any load. The retried row is the SQL equivalent of the polled document.`

/**
 * @param {Figures} figures
 * @returns {(string | false)[]} Blocks of Markdown.
 */
function headroom(figures) {
  const engines = Object.keys(SERVICE_ENGINES)
    .map((engine) => {
      const limit = saturationOf(figures, engine)
      const [hot, hotter] = [HOT, HOTTER].map(({ label }) =>
        delayCell(figures.entry(`${engine}-service`, HOLDFAST, label)),
      )
      return { label: backends[engine].label, limit, share: HOT.perSecond / limit, hot, hotter }
    })
    .filter(({ limit }) => limit > 0)
  const percent = (share) => `${Math.round(100 * share)}%`
  const load = `${HOT.perSecond} calls a second on one lock`
  const sorted = engines.toSorted((a, b) => b.share - a.share)
  const verdict = (state, from, to) => {
    const labels = sorted
      .filter(({ share }) => share >= from && share < to)
      .map(({ label }) => label)
    const subject = new Intl.ListFormat('en-GB').format(labels)
    return labels.length > 0 ? [`${subject} ${labels.length > 1 ? 'are' : 'is'} ${state}`] : []
  }
  const states = [
    ...verdict('saturated', 1, Number.POSITIVE_INFINITY),
    ...verdict('close to saturation', NEAR_SATURATION, 1),
  ]
  const verdicts = states.length > 0 ? [`**At ${load}, ${states.join(', and ')}.**`] : []
  return [
    [
      ...verdicts,
      'As the load nears the saturation rate, delays rise steeply. Above it, the queue grows for as long as the load lasts.',
    ].join(' '),
    markdownTable([
      [
        'Holdfast on',
        'Saturation, calls/s',
        `${HOT.perSecond} calls/s ÷ saturation`,
        ...[HOT, HOTTER].map(({ perSecond }) => `Delay at ${perSecond} calls/s, ms`),
      ],
      ...engines.map(({ label, limit, share, hot, hotter }) => [
        label,
        formatValue(limit),
        percent(share),
        hot,
        hotter,
      ]),
    ]),
    figures.source(SERVICE),
    'A longer hold lowers the saturation rate. Above that rate, delays depend on the duration of the load, so they cannot be compared.',
  ]
}

/** @param {Figures} figures */
function costs(figures) {
  const { name, columns } = runningCosts
  const rows = figures
    .entries(name)
    .map(({ workload, values }) => [
      workload,
      ...Object.keys(columns).map((key) => formatValue(values[key])),
    ])
  return markdownTable([['Activity', ...Object.values(columns)], ...rows])
}

/**
 * @param {Figures} figures
 * @returns {(string | false)[]} Blocks of Markdown.
 */
export function serviceSections(figures) {
  return [
    '## What a service sees',
    'Delays are the milliseconds from a call to the start of its work, as median / 99th percentile. Four processes make calls at random times, without waiting for earlier ones, and each call holds its lock for 10 ms. Saturation is the rate of grants on one lock when eight callers acquire it in a loop. With that hold time, no lock can exceed 100 a second. The 1,000 locks have mostly new names, and the other two loads reuse one name.',
    delays(figures),
    figures.source(SERVICE),
    `"${WAIT}" sets [\`afterFailover: 'wait'\`](../../docs/guides/failover.md). The servers' own locks, \`pg_advisory_lock\` and \`GET_LOCK\`, show the delay of queueing alone. They store nothing, and occupy a connection for each holder and waiter. The polled document is an insert that is retried every 10 ms. Other libraries use their default retry intervals, unless stated. Saturation is not measured for locks without a queue, because one caller would acquire them repeatedly while the others wait.`,
    ROUNDS,
    'Every process has made the same number of calls on free locks before it is measured. [A cold process](../README.md#cold-processes) can need more CPU time.',
    'Every lock gets the same arrivals. The 99th percentile rests on a few calls and varies between runs. A call is unserved if it fails or is still waiting 10 seconds after the arrivals end. The delays omit those calls. MongoDB is a replica set of one member here, and clients and servers share all cores, so a server with its own machine can saturate later.',
    ...lightLoad(figures),
    ...cpuTime(figures),
    '### Headroom on one lock',
    ...headroom(figures),
    '## Running costs',
    costs(figures),
    figures.source([runningCosts.name]),
    "Each row is for one lock or schedule with default options, and includes its process's background traffic. The waiter has waited for a minute, and the holder's cost is subtracted. On Redis, its network bytes can include one upload of the script that inspects a lock after such a long wait. A tick runs an empty job with a full history. Every replica competes for it, so its cost for several replicas is their total. Network bytes cover both directions, without TLS. The log is the append-only file on Redis, the write-ahead log on PostgreSQL and SQLite, the binary log on MySQL and MariaDB, and the uncompressed oplog on MongoDB.",
  ]
}
