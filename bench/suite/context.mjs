import { contenders, findContender } from '../contenders/index.mjs'
import { Resources } from './resources.mjs'

/** @import { Contender, Engine } from '../contenders/index.mjs' */

/**
 * @typedef {object} Settings
 * @property {number} scale Multiplies warm-ups, rounds and sizes. A full run has 1.
 * @property {number} [rounds]
 * @property {string[]} [only]
 * @property {string[]} [loads]
 * @property {boolean} peers
 */

/** The settings, time budget and resources of one running scenario. */
export class Context extends Resources {
  #settings
  #deadline

  /**
   * @param {Settings} settings
   * @param {number} budgetMs
   * @param {(text: string) => void} log
   */
  constructor(settings, budgetMs, log) {
    super()
    this.#settings = settings
    this.#deadline = performance.now() + this.limit(budgetMs)
    this.log = log
  }

  /** @param {number} amount A duration or count in a full run. */
  scaled(amount) {
    return Math.ceil(amount * this.#settings.scale)
  }

  /** @param {number} ms A time limit, which grows with the scale but never shrinks. */
  limit(ms) {
    return Math.max(ms, this.scaled(ms))
  }

  /** @param {Pick<Contender, 'name' | 'kind' | 'counterpart'>} contender */
  includes({ name, kind, counterpart }) {
    const { only, peers } = this.#settings
    if (kind === 'peer' && !peers) return false
    return kind === 'baseline' || !only || only.includes(name) || only.includes(counterpart)
  }

  /** @param {string} name A load of the service scenarios. */
  includesLoad(name) {
    return this.#settings.loads?.includes(name) ?? true
  }

  /**
   * Applies `--only`, `--no-peers` and `--against` to a scenario's contenders.
   * @param {Engine} engine
   * @param {string[]} names
   * @returns {Contender[]}
   */
  select(engine, names) {
    const available = contenders.filter((each) => each.engine === engine)
    const requested = (each) => this.#settings.only?.includes(each.name)
    const selected = names.flatMap((name) => [
      findContender(engine, name),
      ...available.filter(
        (each) => each.counterpart === name || (each.variantOf === name && requested(each)),
      ),
    ])
    const broken = available.filter((each) => each.kind === 'broken' && requested(each))
    return [...new Set([...selected, ...broken])].filter((each) => this.includes(each))
  }

  /**
   * Measures the cases in rotating order, so that background load affects them all. Stops early,
   * after at least three rounds, if another round would exceed the time budget.
   * @template {{ contender: Contender, workload?: string }} Case
   * @param {Case[]} cases
   * @param {{ rounds: number, minRounds?: number, peerStride?: number }} plan `minRounds` applies
   *   at any scale. Polling libraries need long rounds, so they can be limited to one in every
   *   `peerStride`.
   * @param {(each: Case, round: number) => Promise<object>} measure
   * @returns {Promise<import('./entries.mjs').Series[]>}
   */
  async interleave(cases, plan, measure) {
    const fixed = this.#settings.rounds
    const rounds = fixed ?? Math.max(plan.minRounds ?? 1, this.scaled(plan.rounds))
    const stride = Math.min(plan.peerStride ?? 1, rounds)
    const series = cases.map(({ contender, workload }) => ({ contender, workload, samples: [] }))
    const startedAt = performance.now()
    for (let round = 0; round < rounds; round++) {
      const expectedEnd = performance.now() + (performance.now() - startedAt) / round
      if (!fixed && round >= Math.max(3, stride) && expectedEnd > this.#deadline) break
      this.log(`round ${round + 1} of ${rounds}`)
      for (const step of cases.keys()) {
        const index = (step + round) % cases.length
        if (cases[index].contender.kind === 'peer' && (round + index) % stride !== 0) continue
        const { reports: _, ...sample } = await measure(cases[index], round)
        series[index].samples[round] = sample
      }
    }
    return series
  }
}
