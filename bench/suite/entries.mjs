import { estimate, MIN_ROUNDS, sum } from './statistics.mjs'

/** @import { Estimate } from './statistics.mjs' */

/**
 * @typedef {object} Series What a scenario measured for one contender.
 * @property {{ name: string, kind: string, counterpart?: string, withDefaults?: string }} contender
 * @property {string} [workload] Distinguishes several series of one contender.
 * @property {Record<string, number | string>[]} samples By round, with holes for skipped rounds.
 *
 * @typedef {object} Entry One line of a result table.
 * @property {string} contender
 * @property {string} kind
 * @property {string} [workload]
 * @property {number} rounds
 * @property {Record<string, number | string>} values The median or total of each column.
 * @property {Record<string, [number, number]>} [intervals] Their 95% confidence intervals.
 * @property {Record<string, Estimate>} [toBaseline] Ratios to the baseline in the same round.
 * @property {Record<string, Estimate>} [toDefaults] Ratios to the same build with default options.
 * @property {string} [bestPeer] The other library with the highest median in the first column.
 * @property {Record<string, Estimate>} [toBestPeer] Ratios to it.
 * @property {Record<string, Estimate>[]} [toAgainst] Ratios to each `--against` build.
 */

/** A scenario whose first column is one of these ranks the other libraries by it. */
const RATES = ['perSecond', 'handoffs']

/**
 * @param {Series[]} series
 * @param {string} key A rate.
 */
function fastestPeer(series, key) {
  const rateOf = ({ samples }) => estimate(samples.map((sample) => sample[key])).median
  return series
    .filter(({ contender }) => contender.kind === 'peer')
    .toSorted((a, b) => rateOf(b) - rateOf(a))[0]?.contender.name
}

/**
 * @param {import('../scenarios/index.mjs').Scenario} scenario
 * @param {Series[]} series
 * @returns {Entry[]}
 */
export function summarize({ columns, baseline, totals = [], unsteady = [] }, series) {
  const byColumn = (compute) =>
    Object.fromEntries(Object.keys(columns).map((key) => [key, compute(key)]))
  const [first] = Object.keys(columns)
  const bestPeer = RATES.includes(first) ? fastestPeer(series, first) : undefined
  return series.map(({ contender: { name, kind, withDefaults }, workload, samples }) => {
    const ratiosTo = (matches) =>
      series
        .filter((other) => other.workload === workload && matches(other.contender))
        .map((other) =>
          byColumn((key) => {
            const ratio = estimate(
              samples.map((sample, round) => sample[key] / other.samples[round]?.[key]),
            )
            return unsteady.includes(key) && ratio.rounds < MIN_ROUNDS ? undefined : ratio
          }),
        )
    const toAgainst = ratiosTo((other) => other.counterpart === name)
    const values = byColumn((key) => {
      const column = samples.map((sample) => sample[key])
      if (totals.includes(key)) return sum(column)
      return column.find((value) => typeof value === 'string') ?? estimate(column).median
    })
    const intervals = byColumn((key) => {
      const { low, high } = estimate(samples.map((sample) => sample[key]))
      return low === undefined || totals.includes(key) ? undefined : [low, high]
    })
    return {
      contender: name,
      kind,
      workload,
      rounds: samples.filter(Boolean).length,
      values,
      intervals,
      toBaseline: name === baseline ? undefined : ratiosTo((other) => other.name === baseline)[0],
      toDefaults: ratiosTo((other) => other.name === withDefaults)[0],
      ...(kind === 'holdfast' &&
        bestPeer && { bestPeer, toBestPeer: ratiosTo((other) => other.name === bestPeer)[0] }),
      toAgainst: toAgainst.length > 0 ? toAgainst : undefined,
    }
  })
}
