// The ratios of throughput to the best other library and to other builds, and the page's headline.
import { DIRECT, HASH_TAG, HOLDFAST } from '../contenders/holdfast.mjs'
import { PARALLEL, WARM_UP_OPERATIONS } from '../scenarios/uncontended.mjs'
import { invert } from '../suite/statistics.mjs'
import { UNCONTENDED } from './engines.mjs'
import { formatFigure, formatRatio, formatValue, markdownTable, ratioCell } from './format.mjs'

/** @import { Figures } from './figures.mjs' */
/** @typedef {[label: string, scenario: string, key: string, contender?: string]} Row */

const WARM_UP = formatValue(WARM_UP_OPERATIONS)

/** @type {Row[]} */
const ROWS = [
  ['Redis through HAProxy, 64 in flight: operations/s', 'redis-proxy', 'perSecond'],
  ['Redis through HAProxy, cold: operations/s', 'redis-cold', 'perSecond'],
  ...UNCONTENDED.map(([label, scenario]) => [`${label}: operations/s`, scenario, 'perSecond']),
  ['Redis Cluster with a hash tag: operations/s', 'redis-cluster', 'perSecond', HASH_TAG],
  ['Redis, 8 processes: handoffs/s', 'redis-handoff-8', 'handoffs'],
  ['Redis, 2 new processes: handoffs/s', 'redis-handoff-new', 'handoffs'],
  ['Redis Cluster: client CPU µs', 'redis-cluster', 'clientCpuUs'],
  ['Redis Cluster with a hash tag: client CPU µs', 'redis-cluster', 'clientCpuUs', HASH_TAG],
  ['Redis, 64 in flight: allocated KB', 'redis-parallel', 'allocatedKb'],
]

/**
 * @param {Figures} figures
 * @returns {string | false}
 */
export function headline(figures) {
  const [warm, cold] = ['redis-proxy', 'redis-cold'].map((name) => figures.entry(name, HOLDFAST))
  if (!warm?.toBestPeer) return false
  const times = ({ toBestPeer }) => `${formatRatio(toBestPeer.perSecond)} times`
  return [
    `**On Redis behind HAProxy, with default options and ${PARALLEL.callers} operations in flight, Holdfast has ${times(warm)} the throughput of the best other library** (${warm.bestPeer}).`,
    cold?.toBestPeer &&
      `In a new process's first ${WARM_UP} operations, it has ${times(cold)} that of the best (${cold.bestPeer}).`,
    'See [throughput ratios](#throughput-ratios).',
  ]
    .filter(Boolean)
    .join(' ')
}

/**
 * Shows the rows that were measured beside another library or build.
 * @param {Figures} figures
 * @returns {(string | false)[]} Blocks of Markdown.
 */
export function throughputSections(figures) {
  const rows = ROWS.filter(([, scenario, key, contender = HOLDFAST]) => {
    const { toBestPeer, toAgainst } = figures.entry(scenario, contender) ?? {}
    return toBestPeer?.[key] ?? toAgainst?.[0][key]
  })
  if (rows.length === 0) return []
  const scenarios = rows.map(([, scenario]) => scenario)
  const builds = figures.otherBuilds(scenarios)
  const toRelayed = figures.entry('redis-proxy', DIRECT)?.toDefaults?.perSecond
  return [
    '## Throughput ratios',
    markdownTable([
      ['Measure', 'Holdfast', '÷ best library', ...builds.map((build) => `÷ ${build}`)],
      ...rows.map(([label, scenario, key, contender = HOLDFAST]) => [
        label,
        formatFigure(figures.value(scenario, key, contender)),
        ratioCell(figures.entry(scenario, contender).toBestPeer?.[key]),
        ...builds.map((build) => ratioCell(figures.toBuild(scenario, build, contender)?.[key])),
      ]),
    ]),
    figures.sources(scenarios),
    toRelayed &&
      `Through HAProxy, Holdfast has ${formatRatio(invert(toRelayed))} times the throughput of a direct connection to the same server in the same round.`,
    `Contenders take turns, and each ratio is the median of the ratios within a round. The best library is the one with the highest median rate in that scenario, with or without auto-pipelining. Loads have one operation at a time and a direct connection, unless stated. Free locks on Redis are measured after ${WARM_UP} operations, and "cold" is the rate of those first operations. The hash tag is \`prefix: '{app}:'\`, which puts all locks on one shard. Allocated KB are those of the JavaScript heap per operation, including the benchmark's loop.`,
  ]
}
