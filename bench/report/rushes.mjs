// The part of the results page that compares builds and options in alternating rounds of one tick.
import { HOLDFAST } from '../contenders/holdfast.mjs'
import { CONCURRENCY, CONCURRENT, HIGH_CONCURRENCY } from '../contenders/schedulers.mjs'
import { RUSH_ROWS, scheduleRushes } from '../scenarios/schedule-rows.mjs'
import { backends } from '../suite/backends.mjs'
import { formatFigure, formatRatio, formatValue, inSentence, markdownTable } from './format.mjs'

/** @import { Entry } from '../suite/entries.mjs' */
/** @import { Figures } from './figures.mjs' */

const COMPARED = ['lastStartS', 'rowCommands', 'rowKb', 'rowCpuMs']

/** With more other load than this, in percent, the page warns about the times. */
const MAX_OTHER_LOAD = 15

const RUSHES = Object.entries(RUSH_ROWS).map(([engine, rows], index) => ({
  ...scheduleRushes[index],
  engine: backends[engine].label,
  rows,
}))

/** @type {(figures: Figures, scenario: string) => string[]} */
const otherBuilds = (figures, scenario) =>
  figures
    .entries(scenario)
    .filter(({ kind }) => kind === 'against')
    .map(({ contender }) => contender)

/**
 * A table of two contenders, for each engine on which both were measured.
 * @param {Figures} figures
 * @param {{ title: string, header: string[], names: [string, string] }} table
 * @param {(first: Entry, scenario: string) => Entry['toDefaults']} ratiosOf
 */
function comparison(figures, { title, header, names }, ratiosOf) {
  const measured = RUSHES.filter(({ name }) => names.every((each) => figures.entry(name, each)))
  if (measured.length === 0) return []
  const body = measured.flatMap(({ name, columns, engine, rows }) => {
    const ratios = ratiosOf(figures.entry(name, names[0]), name)
    return [...COMPARED, 'otherLoad'].map((key) => [
      `${engine}, ${formatValue(rows)} rows: ${inSentence(columns[key])}`,
      ...names.map((each) => formatFigure(figures.value(name, key, each))),
      (COMPARED.includes(key) && formatRatio(ratios?.[key])) || '–',
    ])
  })
  const isDisturbed = measured.some(({ name }) =>
    names.some((each) => figures.value(name, 'otherLoad', each)?.median > MAX_OTHER_LOAD),
  )
  return [
    `### ${title}`,
    markdownTable([['Measure', ...header, 'Ratio'], ...body]),
    measured.map(({ name, engine }) => figures.source([name], `${engine} measured`)).join(' '),
    isDisturbed &&
      '**The machine was busy with other work.** That lengthens the last starts, raises the CPU times, and widens their intervals. The ratios of commands and bytes are more reliable.',
  ]
}

/**
 * @param {Figures} figures
 * @returns {(string | false)[]} Blocks of Markdown.
 */
export function rushSections(figures) {
  const concurrency = comparison(
    figures,
    {
      title: 'Higher concurrency',
      header: [`\`concurrency: ${HIGH_CONCURRENCY}\``, `Default (${CONCURRENCY})`],
      names: [CONCURRENT, HOLDFAST],
    },
    ({ toDefaults }) => toDefaults,
  )
  const others = new Set(RUSHES.flatMap(({ name }) => otherBuilds(figures, name)))
  const builds = [...others].flatMap((other) =>
    comparison(
      figures,
      { title: `Beside ${other}`, header: ['This build', other], names: [HOLDFAST, other] },
      ({ toAgainst }, scenario) => toAgainst?.[otherBuilds(figures, scenario).indexOf(other)],
    ),
  )
  const tables = [...concurrency, ...builds]
  if (tables.length === 0) return []
  return [
    '## Many rows on one tick',
    'Three replicas of `scheduleEach` run an empty job for each row. All rows share one tick, and have 20 stored runs each. The last start is the time from the tick until the last row starts. Lower is better. The scenario fails unless every row runs exactly once.',
    'The builds and options take turns, with a new server and new processes for each turn. A ratio is the first column divided by the second in the same round, as the median of all rounds. Times have a ratio only after six rounds or more. With six rounds, the confidence interval is the range from the lowest to the highest. If it includes 1, the rounds do not establish a difference.',
    "Costs are the total of all replicas, from a second before the tick until a second after the last start, so they omit the read that Holdfast makes a minute after a write. A command on PostgreSQL is a statement. Other load is the share of the machine's CPU time that went to processes outside the benchmark in that period.",
    ...tables,
  ]
}
