import { backends, SHARED_SERVERS } from '../suite/backends.mjs'
import { Figures } from './figures.mjs'
import { formatValue } from './format.mjs'

/** What the MySQL and MongoDB engines are designed to reach. */
const TARGETS = [
  { label: 'Time ÷ bare lock', max: 2, read: (all, engine) => all.timeRatio(`${engine}-serial`) },
  {
    label: 'Fairness',
    min: 0.95,
    read: (all, engine) => all.value(`${engine}-handoff-8`, 'fairness'),
  },
  { label: 'Handoffs ÷ verrou', min: 10, read: (all, engine) => all.handoffRatio(engine) },
  { label: 'Idle queries/s', max: 50, read: (all, engine) => all.idleQueries(engine) },
]

/**
 * @param {import('../suite/run.mjs').Result[]} results
 * @returns {string[][]} The cells of a summary for the terminal, header first.
 */
export function targetCells(results) {
  const figures = new Figures(results)
  const rows = TARGETS.map(({ label, min, max, read }) => [
    `${label} ${max ? `≤ ${max}` : `≥ ${min}`}`,
    ...SHARED_SERVERS.map((engine) => {
      const value = read(figures, engine)?.median
      return `${formatValue(value)}${value < min || value > max ? ' (missed)' : ''}`
    }),
  ])
  return [['Target', ...SHARED_SERVERS.map((engine) => backends[engine].label)], ...rows]
}
