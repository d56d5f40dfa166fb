/** A cost that cannot be told from zero. */
export const ABOUT_ZERO = 'about 0'

/**
 * Integers are exact; other numbers get three digits. No measure can be negative, so a negative
 * value is a difference that is smaller than its noise.
 * @param {number | string | null} [value]
 */
export function formatValue(value) {
  if (typeof value === 'string') return value
  if (!Number.isFinite(value)) return '–'
  if (value < 0 || Object.is(value, -0)) return ABOUT_ZERO
  return value.toLocaleString(
    'en-US',
    Number.isInteger(value) ? {} : { maximumSignificantDigits: 3 },
  )
}

/** @param {number} [value] */
export const formatRounded = (value) => formatValue(Number(value?.toPrecision(2)))

/** @param {string} label It loses its capital, unless it starts with an abbreviation. */
export const inSentence = (label) => label.replace(/^\w(?=[a-z])/, (first) => first.toLowerCase())

/** @param {number} ms */
export function formatDuration(ms) {
  const seconds = Math.round(ms / 1000)
  return seconds < 60 ? `${seconds} s` : `${Math.floor(seconds / 60)} min ${seconds % 60} s`
}

/** @param {import('./figures.mjs').Figure} [figure] */
export function formatFigure(figure) {
  const [median, low, high] = [figure?.median, figure?.low, figure?.high].map(formatValue)
  return low === high || median === ABOUT_ZERO ? median : `${median} (${low}–${high})`
}

/** @param {import('../suite/statistics.mjs').Estimate} [ratio] */
export function formatRatio(ratio) {
  if (!Number.isFinite(ratio?.median) || ratio.median < 0 || ratio.low < 0) return ''
  const digits = (value) => (value < 0.1 ? value.toPrecision(2) : value.toFixed(2))
  const interval = ratio.low === undefined ? '' : ` (${digits(ratio.low)}–${digits(ratio.high)})`
  return `${digits(ratio.median)}${interval}`
}

/** @param {import('../suite/statistics.mjs').Estimate} [ratio] */
export const ratioCell = (ratio) => formatRatio(ratio) || '–'

/**
 * @param {import('../scenarios/index.mjs').Scenario} scenario
 * @param {import('../suite/run.mjs').Result} result
 * @returns {string[][]} The cells of a result's table, header first, without empty columns.
 */
export function resultCells({ columns, baseline }, { entries, environment }) {
  const [first, ...others] = Object.keys(columns)
  const valueColumn = (key) => [columns[key], ({ values }) => formatValue(values[key])]
  const shown = [
    [
      'Contender',
      ({ contender, workload }) => (workload ? `${contender}: ${workload}` : contender),
    ],
    valueColumn(first),
    [`÷ ${baseline}`, ({ toBaseline }) => formatRatio(toBaseline?.[first])],
    ['÷ default', ({ toDefaults }) => formatRatio(baseline ? undefined : toDefaults?.[first])],
    ['÷ best peer', ({ toBestPeer }) => formatRatio(toBestPeer?.[first])],
    ...(environment.against ?? []).map(({ label }, index) => [
      `÷ ${label}`,
      ({ toAgainst }) => formatRatio(toAgainst?.[index][first]),
    ]),
    ...others.map(valueColumn),
  ].filter(([, cell]) => entries.some(cell))
  return [
    shown.map(([label]) => label),
    ...entries.map((entry) => shown.map(([, cell]) => cell(entry))),
  ]
}

/** @param {string[][]} rows */
export function textTable(rows) {
  const widths = rows[0].map((_, column) => Math.max(...rows.map((row) => row[column].length)))
  const pad = (cell, column) =>
    column === 0 ? cell.padEnd(widths[0]) : cell.padStart(widths[column])
  return rows.map((row) => row.map(pad).join('  ').trimEnd()).join('\n')
}

/** @param {string[][]} rows */
export function markdownTable([header, ...body]) {
  const alignment = header.map((_, column) => (column === 0 ? '---' : '--:'))
  return [header, alignment, ...body].map((row) => `| ${row.join(' | ')} |`).join('\n')
}
