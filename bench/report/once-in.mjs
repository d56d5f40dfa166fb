// The part of the results page that compares ways to make a transaction take effect once.
import { CALLERS, ONCE, ONCE_IN, onceInScenarios, UNIQUE } from '../scenarios/once-in.mjs'
import { invert } from '../suite/statistics.mjs'
import { formatFigure, formatRatio, inSentence, markdownTable } from './format.mjs'

/**
 * @param {import('./figures.mjs').Figures} figures
 * @returns {(string | false)[]} Blocks of Markdown.
 */
export function onceInSections(figures) {
  const measured = onceInScenarios.filter(({ name }) => figures.entry(name, ONCE_IN))
  if (measured.length === 0) return []
  const body = measured.flatMap(({ name, label, columns }) =>
    Object.entries(columns).map(([key, column]) => [
      `${label}: ${inSentence(column)}`,
      formatFigure(figures.value(name, key, ONCE_IN)),
      ...[ONCE, UNIQUE].map((other) =>
        formatRatio(invert(figures.entry(name, other).toBaseline[key])),
      ),
    ]),
  )
  return [
    '## Once in a transaction',
    `${CALLERS} callers in one process each insert a row in a transaction, through the bare driver and a durable server on the same machine. \`once\` wraps that transaction, and keeps its results in the same database. The unique column is in the inserted row, so it adds no statement and stores no result. Ratios are taken within a round, and higher is better.`,
    markdownTable([['Measure', '`onceIn`', '÷ `once`', '÷ unique column'], ...body]),
    figures.source(measured.map(({ name }) => name)),
  ]
}
