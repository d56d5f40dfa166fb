import { HOLDFAST } from '../contenders/holdfast.mjs'
import { scenarios } from '../scenarios/index.mjs'
import { formatValue, markdownTable, resultCells } from './format.mjs'

/** @import { Result } from '../suite/run.mjs' */
/** @import { Comparison } from './comparison.mjs' */

export const CHART_FILE = 'comparison.svg'

/** The sizing section shows these results in full. */
const SIZING = ['footprint', 'held-locks']

/**
 * @param {Result[]} results
 * @param {Comparison[]} comparisons
 * @returns {string} Markdown.
 */
export function renderPage(results, comparisons) {
  const blocks = [
    '# Benchmark results',
    ...overview(comparisons),
    ...provenance(results),
    '## Sizing',
    ...throughput(results),
    ...footprint(results),
    ...section(results, 'held-locks', 'Locks per process'),
    '## Details',
    'Values are medians, and CPU time and commands are per operation. A ÷ column is the ratio of the first value to that of another contender in the same round, with a 95% confidence interval from six rounds on. See the [method and baselines](../README.md).',
    ...scenarios
      .filter(({ name }) => !SIZING.includes(name))
      .flatMap(({ name }) => section(results, name)),
  ]
  return `${blocks.filter(Boolean).join('\n\n')}\n`
}

/** @param {Comparison[]} comparisons */
function overview(comparisons) {
  if (comparisons.length === 0) return []
  const rows = comparisons.map(({ label, scenario, holdfast, bestPeer, winner, factor }) => {
    const margin = Number.isFinite(factor) ? `, ${formatValue(factor)}×` : ''
    return [
      `[${label}](#${scenario})`,
      formatValue(holdfast.value),
      `${formatValue(bestPeer.value)} (${bestPeer.name})`,
      winner ? `${winner}${margin}` : 'Tie (within 5%)',
    ]
  })
  return [
    'Holdfast and other Node.js lock libraries, on Redis unless stated. An operation is one acquire and its release.',
    markdownTable([['Measure', 'Holdfast', 'Best other library', 'Winner'], ...rows]),
    `![Bar charts of every library for each measure in the table](${CHART_FILE})`,
    "A handoff is a grant to a different process. Without a queue, the process that releases a lock often acquires it again while the others wait. Import time and size include Holdfast's built-in Redis client, but not the client that the other libraries need.",
  ]
}

/** @param {Result[]} results */
function provenance(results) {
  const { commit, machine, software, against, settings } = results[0].environment
  const dates = [...new Set(results.map(({ date }) => date))].join(', ')
  const flags = [
    '--full',
    settings.scale !== 1 && `--scale ${settings.scale}`,
    settings.rounds && `--rounds ${settings.rounds}`,
    !settings.peers && '--no-peers',
    ...(settings.only ?? []).map((name) => `--only "${name}"`),
    ...(against ?? []).map(({ label }) => `--against FOLDER --against-label ${label}`),
  ].filter(Boolean)
  const missing = scenarios.filter(({ name }) => entriesOf(results, name).length === 0)
  const elsewhere = results
    .filter(({ environment }) => environment.commit !== commit)
    .map(({ scenario, environment }) => `${scenario} (${environment.commit})`)
  return [
    `Measured at commit ${commit} on ${dates} with \`npm run bench -- ${flags.join(' ')}\`. Machine: ${machine}, ${software}.`,
    elsewhere.length > 0 &&
      `Measured at another commit that builds identical code: ${elsewhere.join(', ')}.`,
    missing.length > 0 &&
      `**Incomplete run.** No results for ${missing.map(({ name }) => name).join(', ')}.`,
  ]
}

/** @type {(results: Result[], name: string) => Result['entries']} */
const entriesOf = (results, name) =>
  results.find(({ scenario }) => scenario === name)?.entries ?? []

/** @param {Result[]} results */
function throughput(results) {
  const valuesOf = (name) =>
    entriesOf(results, name).find(({ contender }) => contender === HOLDFAST)?.values
  const rows = [
    ['Redis, one at a time', 'redis-serial'],
    ['Redis, 64 in flight', 'redis-parallel'],
    ['Redis Cluster, 64 in flight', 'redis-cluster'],
    ['PostgreSQL, one at a time', 'postgres-serial'],
    ['PostgreSQL, 64 in flight', 'postgres-parallel'],
    ['SQLite, one at a time', 'sqlite-serial'],
  ]
    .filter(([, name]) => valuesOf(name))
    .map(([label, name]) => {
      const { perSecond, serverCpuUs } = valuesOf(name)
      return [`[${label}](#${name})`, formatValue(perSecond), formatValue(1e6 / serverCpuUs)]
    })
  if (rows.length === 0) return []
  const cluster = valuesOf('redis-cluster')
  return [
    '### Throughput',
    markdownTable([
      ['Load', 'Operations/s of one process', 'Operations/s per server core'],
      ...rows,
    ]),
    'The rate per core is extrapolated from the measured server CPU time, without TLS or replication, so leave headroom. Only concurrent calls of one process can share a command: if your load comes from many lightly loaded processes, plan with "one at a time". A Redis server runs commands on one core. A single contended lock is limited by its [handoff rate](#redis-handoff-8).',
    cluster &&
      `The Cluster's three shards used ${formatValue(cluster.shard1)}%, ${formatValue(cluster.shard2)}% and ${formatValue(cluster.shard3)}% of its CPU time. They ran on one machine, so this shows how load is distributed, not the capacity of three servers.`,
  ]
}

/** @param {Result[]} results */
function footprint(results) {
  const entries = entriesOf(results, 'footprint')
  if (entries.length === 0) return []
  const { columns, note } = scenarios.find(({ name }) => name === 'footprint')
  const rows = Object.entries(columns).map(([key, label]) => [
    label,
    ...entries.map(({ values }) => formatValue(values[key])),
  ])
  return [
    '### Memory and connections',
    markdownTable([['Measure', ...entries.map(({ workload }) => workload)], ...rows]),
    note,
  ]
}

/**
 * A scenario has its heading even without a result, because other pages link to it.
 * @param {Result[]} results
 * @param {string} name
 */
function section(results, name, heading = name) {
  const scenario = scenarios.find((each) => each.name === name)
  const result = results.find((each) => each.scenario === name)
  if (!result?.entries.length)
    return [`### ${heading}`, result?.failed ? 'Failed.' : 'Not measured.']
  return [
    `### ${heading}`,
    `${scenario.title}. ${scenario.note ?? ''}`.trim(),
    markdownTable(resultCells(scenario, result)),
  ]
}
