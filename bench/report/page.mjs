import { scheduleRows } from '../scenarios/schedule-rows.mjs'
import { busySections } from './busy.mjs'
import { engineSections } from './engines.mjs'
import { Figures } from './figures.mjs'
import { ABOUT_ZERO } from './format.mjs'
import { GROUPS } from './groups.mjs'
import { librarySections } from './libraries.mjs'
import { onceInSections } from './once-in.mjs'
import { mainMachine, provenanceSections } from './provenance.mjs'
import { rushSections } from './rushes.mjs'
import { scheduleSections } from './schedules.mjs'
import { serviceSections } from './service.mjs'
import { summarySections } from './summary.mjs'
import { throughputSections } from './throughput.mjs'

/** @import { Result } from '../suite/run.mjs' */

/** The scenarios that the page shows, and that a full run measures. */
export const PUBLISHED = [
  ...GROUPS.flat(),
  'redis-proxy',
  'redis-cold',
  'redis-cluster',
  'quorum-3',
  'redis-handoff-8',
  'redis-burst',
  'running-costs',
  'distant-server',
  'first-lock',
  'heap',
  'waiting',
  'footprint',
  'telemetry',
]

/**
 * @param {Result[]} results
 * @returns {string} Markdown.
 */
export function renderPage(results) {
  const figures = new Figures(results)
  const hasRows = results.some(({ scenario }) => scenario === scheduleRows.name)
  const blocks = [
    '# Benchmark results',
    `Each table names the commit that it measures, and the machine if it is not this one: ${mainMachine(results)}. Do not compare figures of different commits or machines. The [last section](#commits-and-machines) has the commands and software versions.`,
    gaps(results),
    `An operation is one acquire and its release. CPU time and commands are per operation. Figures are medians, with their 95% confidence interval in parentheses if they were measured in six rounds or more. A dash means no result, and "${ABOUT_ZERO}" a cost that cannot be told from zero. Cores are pinned only in the throughput and handoff scenarios. All processes share one machine, so absolute figures will differ on yours: see [how to run the suite](../README.md).`,
    ...summarySections(figures),
    ...throughputSections(figures),
    ...busySections(figures),
    ...serviceSections(figures),
    ...librarySections(figures),
    ...engineSections(figures),
    ...onceInSections(figures),
    ...(hasRows ? scheduleSections(figures) : []),
    ...rushSections(figures),
    ...provenanceSections(results, PUBLISHED),
  ]
  return `${blocks.filter(Boolean).join('\n\n')}\n`
}

/** @param {Result[]} results */
function gaps(results) {
  const failed = results.filter((result) => result.failed).map(({ scenario }) => scenario)
  const missing = PUBLISHED.filter((name) => !results.some(({ scenario }) => scenario === name))
  const sentences = [
    failed.length > 0 && `Failed: ${failed.join(', ')}.`,
    missing.length > 0 && `Not measured: ${missing.join(', ')}.`,
  ].filter(Boolean)
  return sentences.length > 0 && `**Incomplete run.** ${sentences.join(' ')}`
}
