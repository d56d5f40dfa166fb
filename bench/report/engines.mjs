// The parts of the results page that describe Holdfast on each engine.

import { HOLDFAST } from '../contenders/holdfast.mjs'
import { VERROU } from '../contenders/peers.mjs'
import { distantCalls } from '../scenarios/distant.mjs'
import { scenarios } from '../scenarios/index.mjs'
import { QUEUE_ENGINES, QUEUE_LENGTHS, waitersLabel } from '../scenarios/queues.mjs'
import { backends } from '../suite/backends.mjs'
import { DELAY_MS } from '../suite/round-trips.mjs'
import { formatFigure, formatRatio, formatValue, markdownTable, ratioCell } from './format.mjs'
import { QUEUES } from './groups.mjs'

/** @import { Figures } from './figures.mjs' */

const ABOVE = '[above](#free-locks)'

/** The label and scenario of each measurement of free locks. */
export const UNCONTENDED = [
  ['Redis', 'redis-serial'],
  ['Redis, 64 in flight', 'redis-parallel'],
  ['Redis Cluster of 3, 64 in flight', 'redis-cluster'],
  ['Quorum of 3, 16 in flight', 'quorum-3'],
  ['PostgreSQL', 'postgres-serial'],
  ['PostgreSQL, 64 in flight', 'postgres-parallel'],
  ['SQLite', 'sqlite-serial'],
  ['MySQL', 'mysql-serial'],
  ['MySQL, 64 in flight', 'mysql-parallel'],
  ['MariaDB', 'mariadb-serial'],
  ['MariaDB, 64 in flight', 'mariadb-parallel'],
  ['MongoDB', 'mongodb-serial'],
]

const noteOf = (name) => scenarios.find((scenario) => scenario.name === name).note

/** @param {Figures} figures */
function uncontended(figures) {
  const rows = UNCONTENDED.map(([label, name]) => [
    label,
    ['redis-serial', 'redis-parallel'].includes(name)
      ? ABOVE
      : formatFigure(figures.value(name, 'perSecond')),
    name === 'redis-parallel' ? ABOVE : formatFigure(figures.value(name, 'serverCpuUs')),
    ratioCell(figures.timeRatio(name)),
    ratioCell(figures.timeRatio(name, VERROU)),
  ])
  return [
    '### Without contention',
    markdownTable([
      ['Engine', 'Operations/s', 'Server CPU µs', 'Time ÷ bare lock', "Verrou's time ÷ bare lock"],
      ...rows,
    ]),
    figures.sources(UNCONTENDED.map(([, name]) => name)),
    'One process performs one operation at a time, unless stated. **These loads reuse their names:** one name, or 1,000 with calls in flight (128 on the quorum). A new name can cost more, so see [the light load](#a-light-load) for names such as `order:123`.',
    'The [bare lock](../README.md#baselines) acquires and releases on the same server, with the same durability as Holdfast, and has no queue, renewal or fencing token. It is raw ioredis on Redis, and updates an existing row or document elsewhere. On SQLite it uses two explicit transactions, so it is a slower baseline than the single insert of the light load. Ratios compare times within a round. Redis runs without persistence, and the other servers with their default durability, so compare an engine with its bare lock rather than with another engine. On PostgreSQL, Holdfast and the bare lock use unlogged tables, while verrou writes to the write-ahead log. MongoDB is a replica set of three members.',
  ]
}

/** @param {Figures} figures */
function queueLength(figures) {
  const keys = ['waiting', 'failed', 'renewalMs', 'handoffMs']
  const rows = QUEUE_ENGINES.flatMap((engine) =>
    QUEUE_LENGTHS.map(waitersLabel).map((workload) => [
      `${backends[engine].label}, ${workload}`,
      ...keys.map((key) => formatFigure(figures.value(`${engine}-queue`, key, HOLDFAST, workload))),
    ]),
  )
  return [
    '### Queue length',
    markdownTable([['Engine', 'Queued', 'Failed calls', 'Renewal ms', 'Handoff ms'], ...rows]),
    figures.source(QUEUES),
    'Callers in ten processes wait for one lock, while its holder times 20 renewals. It then releases the lock, and for two seconds each caller releases at once and rejoins the queue. Handoff time runs from the start of a release to the grant in another process. If one queue length takes over 25 seconds to measure, the longer ones are left out. MongoDB is a replica set of three members.',
  ]
}

/**
 * A table with a row for each of a scenario's measures, and a column for each workload.
 * @param {Figures} figures
 * @param {string} name
 * @param {string[]} [keys]
 */
function measures(figures, name, keys) {
  const entries = figures.entries(name)
  if (entries.length === 0) return 'No results.'
  const { columns } = scenarios.find((scenario) => scenario.name === name)
  return markdownTable([
    ['Measure', ...entries.map(({ workload }) => workload)],
    ...(keys ?? Object.keys(columns)).map((key) => [
      columns[key],
      ...entries.map(({ values }) => formatValue(values[key])),
    ]),
  ])
}

/** @param {Figures} figures */
function distantTimes(figures) {
  const { name, columns } = distantCalls
  const entries = figures.entries(name)
  if (entries.length === 0) return []
  const others = [
    ...new Set(entries.filter(({ kind }) => kind === 'against').map(({ contender }) => contender)),
  ]
  const rows = entries
    .filter(({ kind }) => kind === 'holdfast')
    .flatMap(({ contender, workload, toAgainst }) =>
      Object.entries(columns).map(([key, label]) => [
        `${workload}, ${label}`,
        formatFigure(figures.value(name, key, contender, workload)),
        ...others.flatMap((other, index) => [
          formatFigure(figures.value(name, key, other, workload)),
          formatRatio(toAgainst[index][key]),
        ]),
      ]),
    )
  // On an idle machine, a replay on Redis takes little more than its one round trip.
  const isDisturbed = figures.value(name, 'onceHit', undefined, 'Redis')?.median > 1.25 * DELAY_MS
  return [
    `### Times at a round trip of ${DELAY_MS} ms`,
    markdownTable([
      ['Call', 'This build', ...others.flatMap((other) => [other, 'Ratio'])],
      ...rows,
    ]),
    figures.source([name]),
    'A relay delays each reply. The builds take turns, and a ratio is this build divided by the other in the same round, as the median of all rounds.',
    isDisturbed &&
      '**The machine was busy with other work.** That lengthens the times, and widens the intervals of the ratios.',
  ]
}

/** @param {Figures} figures */
function telemetry(figures) {
  const rows = figures
    .entries('telemetry')
    .map(({ contender }) => [
      contender,
      formatFigure(figures.value('telemetry', 'clientCpuUs', contender)),
    ])
  return [
    '### Telemetry',
    rows.length > 0 ? markdownTable([['Configuration', 'Client CPU µs'], ...rows]) : 'No results.',
    figures.source(['telemetry']),
    'One operation at a time on the memory engine, so that no I/O hides the overhead.',
  ]
}

/**
 * @param {Figures} figures
 * @returns {(string | false)[]} Blocks of Markdown.
 */
export function engineSections(figures) {
  return [
    '## A distant or metered server',
    measures(figures, 'distant-server'),
    figures.source(['distant-server']),
    "Multiply the round trips by your network's latency. Requests that are sent together count once. Each call includes its release, and follows earlier calls on the same connection. `runTick` runs a new job, and the repeated call finds that tick done. `wait` is `afterFailover: 'wait'` without replicas, and MongoDB is a replica set of one member.",
    'Commands a day are the total of three processes with default options, extrapolated from one minute. Some providers also bill the commands that a Redis script calls. Those counts omit `INFO`.',
    ...distantTimes(figures),
    '## Engines',
    ...uncontended(figures),
    ...queueLength(figures),
    '## Sizing',
    'To estimate the operations per second that a server core sustains, divide one million by the server CPU µs above, and leave headroom for TLS and replication. Only concurrent calls of one process share a command, so plan with "one at a time" if your load comes from many lightly loaded processes.',
    '### Memory and connections',
    measures(figures, 'footprint'),
    figures.source(['footprint']),
    noteOf('footprint'),
    '### Bursts',
    measures(figures, 'redis-burst', ['operations', 'rejected', 'outOfOrder', 'ms', 'peakRssMib']),
    figures.source(['redis-burst']),
    `One process makes all \`run\` calls for one Redis mutex at once. ${noteOf('redis-burst')}`,
    ...telemetry(figures),
  ]
}
