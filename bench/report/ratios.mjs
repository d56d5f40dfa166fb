import { invert } from '../suite/statistics.mjs'
import { formatRatio } from './format.mjs'

/** What `--ratios` measures. `inverse` turns a ratio of rates into a ratio of times. */
export const RATIOS = [
  { scenario: 'redis-handoff-new', label: 'Handoff between new processes, rate', key: 'handoffs' },
  { scenario: 'one-lock', label: 'A process that locks once, time', key: 'ms' },
  { scenario: 'redis-parallel', label: 'Redis, 64 in flight, rate', key: 'perSecond' },
  { scenario: 'redis-cluster', label: 'Redis Cluster, 64 in flight, rate', key: 'perSecond' },
  {
    scenario: 'redis-serial',
    label: 'Redis, one at a time, time',
    key: 'perSecond',
    inverse: true,
  },
]

/**
 * @param {import('../suite/run.mjs').Result[]} results
 * @param {import('../suite/environment.mjs').Environment} environment
 * @returns {string[][]} The cells of the summary, header first.
 */
export function ratioCells(results, { against = [] }) {
  const rows = RATIOS.flatMap(({ scenario, label, key, inverse }) => {
    const { entries = [] } = results.find((each) => each.scenario === scenario) ?? {}
    const entry = entries.find(({ kind }) => kind === 'holdfast')
    if (!entry) return []
    const toRaw = key === 'perSecond' ? entry.toBaseline : undefined
    const ratios = [toRaw, ...(entry.toAgainst ?? [])].map((each) => each?.[key])
    return [[label, ...ratios.map((each) => formatRatio(each && inverse ? invert(each) : each))]]
  })
  return [['Workload', '÷ raw ioredis', ...against.map(({ label }) => `÷ ${label}`)], ...rows]
}
