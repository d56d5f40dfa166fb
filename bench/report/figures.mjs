import { HOLDFAST } from '../contenders/holdfast.mjs'
import { invert } from '../suite/statistics.mjs'
import { commitOf, mainMachine } from './provenance.mjs'

/** @typedef {{ median: number | string, low?: number, high?: number }} Figure */

/** Looks up saved figures. A figure that was not measured is `undefined`. */
export class Figures {
  #results

  /** @param {import('../suite/run.mjs').Result[]} results */
  constructor(results) {
    this.#results = results
  }

  /**
   * A sentence that names the commit of some scenarios, or `false` if none was measured.
   * @param {string[]} scenarios One scenario, or some that are measured together.
   */
  source(scenarios, subject = 'Measured') {
    const results = this.#results.filter(({ scenario }) => scenarios.includes(scenario))
    if (results.length === 0) return false
    const { machine } = results[0].environment
    const elsewhere = machine === mainMachine(this.#results) ? '' : `, on ${machine}`
    return `_${subject} at ${commitOf(results)}${elsewhere}._`
  }

  /**
   * The caption of a table whose rows can come from different runs. It always names the machine.
   * @param {string[]} scenarios
   */
  sources(scenarios) {
    const runs = Map.groupBy(
      this.#results.filter(({ scenario }) => scenarios.includes(scenario)),
      ({ environment: { machine, commit } }) => `on ${machine}, at commit ${commit}`,
    )
    const subjectOf = (results) =>
      runs.size > 1 ? `${results.map(({ scenario }) => scenario).join(', ')}: measured` : 'Measured'
    return [...runs].map(([run, results]) => `_${subjectOf(results)} ${run}._`).join(' ')
  }

  /** @param {string} scenario */
  #result(scenario) {
    return this.#results.find((result) => result.scenario === scenario)
  }

  /** @param {string} scenario */
  entries(scenario) {
    return this.#result(scenario)?.entries ?? []
  }

  /** @param {string} scenario */
  processor(scenario) {
    return /× (.+) \((?:servers|cores) /.exec(this.#result(scenario)?.environment?.machine)?.[1]
  }

  /**
   * The labels of the `--against` builds of some scenarios.
   * @param {string[]} scenarios
   */
  otherBuilds(scenarios) {
    const builds = scenarios.flatMap((name) => this.#result(name)?.environment.against ?? [])
    return [...new Set(builds.map(({ label }) => label))]
  }

  /**
   * The ratios of a contender to the same contender of an `--against` build.
   * @param {string} scenario
   * @param {string} label
   * @param {string} [workload]
   */
  toBuild(scenario, label, contender = HOLDFAST, workload) {
    const index = this.otherBuilds([scenario]).indexOf(label)
    return this.entry(scenario, contender, workload)?.toAgainst?.[index]
  }

  /**
   * @param {string} scenario
   * @param {string} contender
   * @param {string} [workload]
   */
  entry(scenario, contender, workload) {
    return this.entries(scenario).find(
      (entry) => entry.contender === contender && entry.workload === workload,
    )
  }

  /**
   * @param {string} scenario
   * @param {string} key
   * @param {string} [workload]
   * @returns {Figure | undefined}
   */
  value(scenario, key, contender = HOLDFAST, workload) {
    const entry = this.entry(scenario, contender, workload)
    const median = entry?.values[key]
    if (!Number.isFinite(median) && typeof median !== 'string') return undefined
    const [low, high] = entry.intervals?.[key] ?? []
    return { median, low, high }
  }

  /**
   * The time of an operation, divided by that of the scenario's bare lock in the same round.
   * @param {string} scenario
   * @returns {Figure | undefined}
   */
  timeRatio(scenario, contender = HOLDFAST) {
    const ratio = this.entry(scenario, contender)?.toBaseline?.perSecond
    return ratio?.median ? invert(ratio) : undefined
  }
}

/** A contender's name is that of its library, followed by its options. */
const libraryOf = ({ name }) => name.split(',')[0]

/**
 * Finds the contender with the best median, if its whole confidence interval is better than those
 * of all other libraries.
 * @param {{ name: string, figure?: Figure }[]} scores
 * @param {'higher' | 'lower'} better
 * @returns {string | undefined}
 */
export function findWinner(scores, better) {
  const beats = (a, b) => (better === 'higher' ? a?.low > b?.high : a?.high < b?.low)
  const sorted = scores
    .filter(({ figure }) => figure)
    .sort((a, b) => a.figure.median - b.figure.median)
  const best = sorted.at(better === 'higher' ? -1 : 0)
  if (!best) return undefined
  const rivals = scores.filter((other) => libraryOf(other) !== libraryOf(best))
  return rivals.every(({ figure }) => beats(best.figure, figure)) ? best.name : undefined
}
