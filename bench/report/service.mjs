// The parts of the results page that describe delays under load, and running costs.
import { runningCosts } from '../scenarios/costs.mjs'
import { HOT, SERVICE_ENGINES, SPREAD } from '../scenarios/service.mjs'
import { backends } from '../suite/backends.mjs'
import { formatValue, markdownTable } from './format.mjs'

/** @import { Figures } from './figures.mjs' */

/** @param {import('../suite/entries.mjs').Entry} entry */
function delayCell({ values: { medianMs, p99Ms, unserved, calls } }) {
  const delays = `${formatValue(medianMs)} / ${formatValue(p99Ms)}`
  return unserved > 0 ? `${delays}, **${unserved} of ${calls} unserved**` : delays
}

/** @param {Figures} figures */
function delays(figures) {
  const rows = Object.keys(SERVICE_ENGINES).flatMap((engine) => {
    const entries = figures.entries(`${engine}-service`)
    return [...new Set(entries.map(({ contender }) => contender))].map((name) => [
      `${backends[engine].label}: ${name}`,
      ...entries.filter(({ contender }) => contender === name).map(delayCell),
    ])
  })
  const loads = [SPREAD, HOT].map(({ perSecond, label }) => `${perSecond} calls/s on ${label}`)
  return markdownTable([['Lock', ...loads], ...rows])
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
 * @returns {string[]} Blocks of Markdown.
 */
export function serviceSections(figures) {
  return [
    '## What a service sees',
    'Milliseconds from a call to the start of its work, as median / 99th percentile. Four processes make calls at random times, without waiting for earlier ones, and each call works for 10 ms under its lock.',
    delays(figures),
    "The servers' own locks, `pg_advisory_lock` and `GET_LOCK`, show the delay of queueing alone. They store nothing, and occupy a connection for each holder and waiter. Other libraries use their default retry intervals. MongoDB is a replica set of one member here, and clients and servers share all cores.",
    'Every lock gets the same arrivals, in one run, so the 99th percentile rests on a few calls and varies between runs. A call is unserved if it fails or is still waiting 10 seconds after the arrivals end. The delays omit those calls.',
    '## Running costs',
    costs(figures),
    "Each row is for one lock or schedule with default options, and includes its process's background traffic. The waiter has waited for a minute, and the holder's cost is subtracted. A tick runs an empty job with a full history. Network bytes cover both directions, without TLS. The log is the append-only file on Redis, the write-ahead log on PostgreSQL and SQLite, the binary log on MySQL and MariaDB, and the uncompressed oplog on MongoDB.",
  ]
}
