import { HOLDFAST } from '../contenders/holdfast.mjs'
import { HOT } from '../scenarios/service.mjs'
import { backends, SHARED_SERVERS } from '../suite/backends.mjs'
import { Figures } from './figures.mjs'
import { formatValue } from './format.mjs'

/** What the MySQL and MongoDB engines are designed to reach. */
const TARGETS = [
  {
    label: 'One lock, p99 ÷ GET_LOCK',
    max: 4,
    read: (all, engine) =>
      engine === 'mongodb'
        ? undefined
        : all.entry(`${engine}-service`, HOLDFAST, HOT.label)?.toBaseline?.p99Ms,
  },
  {
    label: 'One lock, unserved calls',
    max: 0,
    read: (all, engine) => all.value(`${engine}-service`, 'unserved', HOLDFAST, HOT.label),
  },
  {
    label: '64 in flight ÷ 0.2.0',
    min: 2.5,
    read: (all, engine) => all.buildRatio(`${engine}-parallel`, ['0.2.0', 'dc967b8']),
  },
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
    `${label} ${min === undefined ? `≤ ${max}` : `≥ ${min}`}`,
    ...SHARED_SERVERS.map((engine) => {
      const value = read(figures, engine)?.median
      return `${formatValue(value)}${value < min || value > max ? ' (missed)' : ''}`
    }),
  ])
  return [['Target', ...SHARED_SERVERS.map((engine) => backends[engine].label)], ...rows]
}
