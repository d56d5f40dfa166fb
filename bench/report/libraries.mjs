// The part of the results page that compares Holdfast with other libraries.
import { HOLDFAST } from '../contenders/holdfast.mjs'
import { PEERS } from '../contenders/peers.mjs'
import { HANDOFF_CONTENDERS } from '../scenarios/handoff.mjs'
import { DIRECT_CONTENDERS, PROXIED_CONTENDERS } from '../scenarios/uncontended.mjs'
import { findWinner } from './figures.mjs'
import { formatFigure, markdownTable } from './format.mjs'

/** @import { Figures } from './figures.mjs' */

/**
 * @typedef {object} Column
 * @property {string} label
 * @property {string} scenario
 * @property {string} key
 * @property {'higher' | 'lower'} [better] Absent if it is not ranked.
 * @property {boolean} [exact] Whether it does not vary, and so needs no interval.
 */

const LIBRARIES = [HOLDFAST, ...PEERS]

const higher = (label, scenario, key) => ({ label, scenario, key, better: 'higher' })
const lower = (label, scenario, key) => ({ label, scenario, key, better: 'lower' })

/**
 * @param {Figures} figures
 * @param {string[]} names
 * @param {Column[]} columns
 */
function table(figures, names, columns) {
  const cells = columns.map(({ label, scenario, key, better, exact }) => {
    const scores = names.map((name) => {
      const figure = figures.value(scenario, key, name)
      const point = figure && { ...figure, low: figure.median, high: figure.median }
      return { name, text: formatFigure(figure), figure: exact ? point : figure }
    })
    const verdict = better ? (findWinner(scores, better) ?? 'No clear winner') : 'Not ranked'
    return [label, ...scores.map(({ text }) => text), verdict]
  })
  const titles = ['Library', ...names, '**Best**']
  return markdownTable(titles.map((title, row) => [title, ...cells.map((column) => column[row])]))
}

/**
 * The columns of that table are separate scenarios, so their commits can differ.
 * @param {Figures} figures
 */
function startUpSources(figures) {
  return [
    figures.source(['first-lock'], 'Start-up and size measured'),
    figures.source(['heap'], 'Heap measured'),
    figures.source(['waiting'], 'Idle commands measured'),
  ]
    .filter(Boolean)
    .join(' ')
}

/**
 * @param {Figures} figures
 * @returns {(string | false)[]} Blocks of Markdown.
 */
export function librarySections(figures) {
  return [
    '## Other libraries on Redis',
    'A row is named as the best only if its interval overlaps that of no other library. The other libraries use ioredis with its default options and their default retry intervals, unless stated.',
    '### Free locks',
    table(figures, DIRECT_CONTENDERS, [
      higher('One at a time, operations/s', 'redis-serial', 'perSecond'),
      higher('64 in flight, operations/s', 'redis-parallel', 'perSecond'),
      lower('64 in flight, server CPU µs', 'redis-parallel', 'serverCpuUs'),
    ]),
    figures.source(['redis-serial', 'redis-parallel']),
    "One process reuses one lock name, or 1,000 names with 64 operations in flight, on a direct connection. Holdfast combines concurrent calls into one command, and `wait` stands for `afterFailover: 'wait'`. Auto-pipelining is ioredis's `enableAutoPipelining`, which combines concurrent commands into one write.",
    '### Free locks through a proxy',
    table(figures, PROXIED_CONTENDERS, [
      higher('64 in flight, operations/s', 'redis-proxy', 'perSecond'),
      lower('Server CPU µs', 'redis-proxy', 'serverCpuUs'),
      { label: 'Commands', scenario: 'redis-proxy', key: 'commands' },
    ]),
    figures.source(['redis-proxy']),
    "HAProxy relays the TCP connections, as a published container port, a Kubernetes Service or a load balancer does. It runs on the server's core, so its CPU time lowers the throughput, but is not counted as the server's.",
    '### One contended lock',
    table(figures, HANDOFF_CONTENDERS, [
      higher('Grants/s', 'redis-handoff-8', 'perSecond'),
      higher('Handoffs/s', 'redis-handoff-8', 'handoffs'),
      higher('Fairness', 'redis-handoff-8', 'fairness'),
    ]),
    figures.source(['redis-handoff-8']),
    "Eight processes acquire one lock in a loop, and release it at once. A handoff is a grant to a different process: without a queue, the process that releases a lock often acquires it again while the others wait. Holdfast grants in order instead, so each grant waits for a notification and its rate of grants is lower. Fairness is Jain's index of the grants, which is 1 for equal shares and 0.125 if one process gets all.",
    '### Start-up, size and idle cost',
    table(figures, LIBRARIES, [
      lower('Start-up ms', 'first-lock', 'ms'),
      { ...lower('Installed KiB', 'first-lock', 'kib'), exact: true },
      { label: 'Heap bytes per held lock', scenario: 'heap', key: 'held' },
      { label: 'Idle commands/s', scenario: 'waiting', key: 'perSecond' },
    ]),
    startUpSources(figures),
    "Start-up and size include the Redis client: Holdfast's is built in, and the others need ioredis. Start-up is the time that a new process takes to load both, connect and complete one operation. If your program loads ioredis anyway, the other libraries add less than is shown. Heap is measured with 10,000 held locks. Idle commands are counted on the server for 10 seconds, while 100 callers in one process wait for a lock that another holds. These two are measured once, so they are not ranked.",
  ]
}
