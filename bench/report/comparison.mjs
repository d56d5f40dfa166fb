import { HOLDFAST } from '../contenders/holdfast.mjs'
import { ONE_PROCESS } from '../scenarios/idle.mjs'

/** A smaller factor is within the variation between runs. */
const TIE = 1.05

const MEASURES = [
  ['One at a time, operations/s', 'redis-serial', 'perSecond', 'higher'],
  ['64 in flight, operations/s', 'redis-parallel', 'perSecond', 'higher'],
  ['64 in flight, server CPU µs per operation', 'redis-parallel', 'serverCpuUs', 'lower'],
  ['64 in flight on PostgreSQL, operations/s', 'postgres-parallel', 'perSecond', 'higher'],
  ['8 processes on one lock, grants/s', 'redis-handoff-8', 'perSecond', 'higher'],
  ['8 processes on one lock, handoffs/s', 'redis-handoff-8', 'handoffs', 'higher'],
  ['100 idle waiters, commands/s', 'waiting', 'perSecond', 'lower', ONE_PROCESS],
  ['Heap per held lock, bytes', 'heap', 'held', 'lower'],
  ['Import time, ms', 'import', 'ms', 'lower'],
  ['Installed size, KiB', 'import', 'kib', 'lower'],
]

/**
 * @typedef {{ name: string, value: number }} Score
 *
 * @typedef {object} Comparison
 * @property {string} label
 * @property {string} scenario
 * @property {'higher' | 'lower'} better
 * @property {Score[]} ranking Best first.
 * @property {Score} holdfast
 * @property {Score} bestPeer
 * @property {string} [winner] Absent for a tie.
 * @property {number} factor The larger of the two values, divided by the smaller.
 */

/**
 * Compares Holdfast with the best other library in each headline measure that has results.
 * @param {import('../suite/run.mjs').Result[]} results
 * @returns {Comparison[]}
 */
export function compare(results) {
  return MEASURES.flatMap(([label, scenario, key, better, workload]) => {
    const ranking = (results.find((result) => result.scenario === scenario)?.entries ?? [])
      .filter((entry) => entry.workload === workload && (entry.values[key] ?? -1) >= 0)
      .filter(({ contender, kind }) => contender === HOLDFAST || kind === 'peer')
      .map(({ contender, values }) => ({ name: contender, value: values[key] }))
      .sort((a, b) => (better === 'higher' ? b.value - a.value : a.value - b.value))
    const holdfast = ranking.find(({ name }) => name === HOLDFAST)
    const bestPeer = ranking.find(({ name }) => name !== HOLDFAST)
    if (!holdfast || !bestPeer) return []
    const factor = Math.max(holdfast.value / bestPeer.value, bestPeer.value / holdfast.value)
    const winner = factor >= TIE ? ranking[0].name : undefined
    return [{ label, scenario, better, ranking, holdfast, bestPeer, winner, factor }]
  })
}
