import { HOLDFAST } from '../contenders/holdfast.mjs'
import { VERROU } from '../contenders/peers.mjs'
import { ONE_PROCESS } from '../scenarios/idle.mjs'
import { invert } from '../suite/statistics.mjs'

/** @typedef {{ median: number | string, low?: number, high?: number }} Figure */

/** Looks up the figures of a run. A figure that was not measured is `undefined`. */
export class Figures {
  #results

  /** @param {import('../suite/run.mjs').Result[]} results */
  constructor(results) {
    this.#results = results
  }

  /** @param {string} scenario */
  entries(scenario) {
    return this.#results.find((result) => result.scenario === scenario)?.entries ?? []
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

  /**
   * Holdfast's median handoff rate, divided by verrou's, which is too often zero in one round.
   * @param {string} engine
   * @returns {Figure | undefined}
   */
  handoffRatio(engine) {
    const [own, other] = [HOLDFAST, VERROU].map(
      (contender) => this.value(`${engine}-handoff-8`, 'handoffs', contender)?.median,
    )
    return own !== undefined && other > 0 ? { median: own / other } : undefined
  }

  /**
   * Holdfast's rate, divided by that of the `--against` build that has one of the labels.
   * @param {string} scenario
   * @param {string[]} labels
   * @returns {Figure | undefined}
   */
  buildRatio(scenario, labels) {
    const result = this.#results.find((each) => each.scenario === scenario)
    const index = result?.environment.against?.findIndex(({ label }) => labels.includes(label))
    return this.entry(scenario, HOLDFAST)?.toAgainst?.[index]?.perSecond
  }

  /** @param {string} engine */
  idleQueries(engine) {
    return this.value(`${engine}-idle`, 'perSecond', HOLDFAST, ONE_PROCESS)
  }
}

/**
 * Finds the contender whose whole confidence interval is better than those of all others.
 * @param {{ name: string, figure?: Figure }[]} scores
 * @param {'higher' | 'lower'} better
 * @returns {string | undefined}
 */
export function findWinner(scores, better) {
  const beats = (a, b) => (better === 'higher' ? a?.low > b?.high : a?.high < b?.low)
  if (scores.length < 2) return undefined
  return scores.find((one) =>
    scores.every((other) => other === one || beats(one.figure, other.figure)),
  )?.name
}
